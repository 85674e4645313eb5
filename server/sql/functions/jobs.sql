-- The declared schedules of jobs. These calls share their connections with the records, so they wait neither for a
-- standby nor long for a lock. Clients declare again every day, which replaces an entry that a failover has lost.

-- Creates or replaces a job's entry. Returns false if a new one would exceed a limit, which concurrent calls can pass
-- by one entry each. A new schedule counts as first declared at from_ms, if that is given and past. An entry without a
-- schedule marks its job as retired, and counts only among its like.
-- since: 30
create or replace function holdfast.store_job(
  job_namespace text, job_key text, job_cron text, job_zone text, job_every_ms bigint, job_since_ms bigint,
  caller text, life_ms double precision, most integer, most_per_identity integer, from_ms double precision
) returns boolean language plpgsql volatile
set lock_timeout = '100ms'
set jit = off
as $function$
declare
  now constant timestamptz := clock_timestamp();
  retires constant boolean := (job_cron, job_every_ms) = ('', 0);
  creator text;
begin
  perform set_config('synchronous_commit', case when retires then 'local' else 'off' end, true);
  select identity into creator from holdfast.jobs
    where namespace = job_namespace and key = job_key and expires_at > now and ((cron, every_ms) = ('', 0)) = retires;
  if not found then
    delete from holdfast.jobs where expires_at <= now;
    if (
      select count(*) >= most or count(*) filter (where identity = nullif(caller, '')) >= most_per_identity
      from holdfast.jobs where ((cron, every_ms) = ('', 0)) = retires
    ) then
      return false;
    end if;
  end if;
  insert into holdfast.jobs as j
    values (job_namespace, job_key, job_cron, job_zone, job_every_ms, job_since_ms, coalesce(creator, caller),
      least(now, to_timestamp(from_ms / 1000)), now, now + life_ms * interval '1 ms')
    on conflict (namespace, key) do update set cron = job_cron, time_zone = job_zone, every_ms = job_every_ms,
      since_ms = job_since_ms, identity = excluded.identity, declared_at = now, expires_at = excluded.expires_at,
      first_declared_at = case when (j.cron, j.time_zone, j.every_ms) = (job_cron, job_zone, job_every_ms)
        then j.first_declared_at else excluded.first_declared_at end;
  return true;
end
$function$;

-- Like store_job(), for servers of the previous schema version.
-- since: 29
create or replace function holdfast.declare_job(
  job_namespace text, job_key text, job_cron text, job_zone text, job_every_ms bigint, job_since_ms bigint,
  caller text, life_ms double precision, most integer, most_per_identity integer
) returns boolean language sql volatile as $function$
  select holdfast.store_job(job_namespace, job_key, job_cron, job_zone, job_every_ms, job_since_ms, caller, life_ms,
    most, most_per_identity, null)
$function$;

-- Deletes a job's entry. Returns true if it had one that had not expired.
-- since: 29
create or replace function holdfast.retire_job(job_namespace text, job_key text) returns boolean
language sql volatile
set lock_timeout = '100ms'
as $function$
  select set_config('synchronous_commit', 'local', true);
  delete from holdfast.jobs where namespace = job_namespace and key = job_key returning expires_at > clock_timestamp()
$function$;

-- Lists the entries that have not expired, by namespace and key.
-- since: 29
create or replace function holdfast.list_jobs(
  only_namespace text, key_prefix text, after_namespace text, after_key text, most integer
) returns table (
  namespace text, key text, cron text, time_zone text, identity text, every_ms bigint, since_ms bigint,
  first_declared_ms double precision
)
language sql volatile
set lock_timeout = '100ms'
set jit = off
as $function$
  select j.namespace, j.key, j.cron, j.time_zone, j.identity, j.every_ms, j.since_ms,
    extract(epoch from j.first_declared_at)::double precision * 1000
  from holdfast.jobs j
  where (j.namespace, j.key) > (after_namespace, after_key) and only_namespace in ('', j.namespace)
    and starts_with(j.key, key_prefix) and j.expires_at > clock_timestamp()
  order by j.namespace, j.key limit most
$function$;

-- Returns the first two records of each job, which are those of its newest ticks, with two lookups in the index. entry
-- counts the jobs, and any other keys with the prefix. Of an outcome, a row has only the kind.
-- since: 30
create or replace function holdfast.list_newest_ticks(
  keep_ms double precision, only_namespace text, key_prefix text, after_namespace text, after_key text, most integer
) returns table (
  entry integer, state text, namespace text, key text, fingerprint text, begun_ms double precision, lease_id text,
  token numeric, identity text, client_name text, finished_ms double precision, outcome text
)
language plpgsql volatile
set plan_cache_mode = force_generic_plan
set enable_seqscan = off
set enable_bitmapscan = off
set enable_sort = off
set jit = off
as $function$
#variable_conflict use_column
declare
  start constant timestamptz := holdfast.retention_start(keep_ms);
  steps integer := 0;
  first_key text collate "C";
begin
  after_namespace := coalesce(nullif(only_namespace, ''), after_namespace);
  while steps < most loop
    select i.namespace, i.key into after_namespace, first_key from holdfast.intents i
      where (i.namespace, i.key) > (after_namespace, after_key) order by i.namespace, i.key limit 1;
    exit when not found or only_namespace not in ('', after_namespace);
    if starts_with(first_key, key_prefix) then
      steps := steps + 1;
      after_key := regexp_replace(first_key, '^(holdfast-job/[^@]+@)([0-9]{13})?$', e'\\1~');
      return query
        select steps, case when holdfast.has_expired((two.i).finished_at, (two.i).outcome, start) then 'expired' end,
          r.namespace, r.key, r.fingerprint, r.begun_ms, r.lease_id, r.token, r.identity, r.client_name, r.finished_ms,
          '{"kind":"' || holdfast.outcome_kind(r.outcome) || '","message":""}'
        from (
          select i from holdfast.intents i
          where i.namespace = after_namespace and i.key between first_key and after_key order by i.key limit 2
        ) two cross join lateral holdfast.intent_row(two.i) r;
    elsif first_key < key_prefix then
      after_key := key_prefix;
    else
      after_namespace := after_namespace || chr(1);
      after_key := '';
    end if;
  end loop;
end
$function$;
