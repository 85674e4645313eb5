-- Idempotency records. Batches lock their keys in sorted order, so that they cannot deadlock. A finished record expires
-- after the longest retention period of any server. keep_ms is the period of the calling server.
--
-- A record can have its own period instead. Its column outcome then begins with the member keepMs, also while it is
-- unfinished, and its column finished_at is later than its end by that period. So the purge finds all records by one
-- index, and never reads those that stay. New columns would need a migration that waits for dumps with the table locked.

-- Registers a server's retention period, once a minute, and returns the period that applies. Each registration is a new
-- row. With a shared row, a commit that waits for a standby would block the calls of all servers.
-- since: 24
create or replace function holdfast.retention_ms(keep_ms double precision) returns double precision
language plpgsql volatile as $function$
declare
  now constant timestamptz := clock_timestamp();
begin
  insert into holdfast.retentions (period_ms, seen_at) select keep_ms, now where not exists (
    select from holdfast.retentions r
    where r.period_ms = keep_ms and now - r.seen_at between interval '0' and interval '1 min'
  ) on conflict do nothing;
  return greatest(keep_ms, (select max(r.period_ms) from holdfast.retentions r));
end
$function$;

-- Like retention_ms(), for transactions that must not wait for a standby. A server without --intents-keep passes
-- is_default, and so keeps a longer period registered.
-- since: 24
create or replace function holdfast.renew_retention(keep_ms double precision, is_default boolean)
returns double precision language sql volatile as $function$
  select set_config('synchronous_commit', 'off', true);
  select holdfast.retention_ms(greatest(keep_ms, (select max(r.period_ms) from holdfast.retentions r where is_default)))
$function$;

-- Records that had finished by this time have expired.
-- since: 24
create or replace function holdfast.retention_start(keep_ms double precision) returns timestamptz
language sql volatile as $function$
  select clock_timestamp() - greatest(keep_ms, max(r.period_ms)) * interval '1 ms' from holdfast.retentions r
$function$;

-- Returns a record's own retention period, or null.
-- since: 30
create or replace function holdfast.own_keep_ms(outcome text) returns bigint language sql immutable as $function$
  select case when starts_with(outcome, '{"keepMs":') then substring(left(outcome, 32) from '[0-9]+')::bigint end
$function$;

-- start is the time by which a record without its own period must have finished.
-- since: 30
create or replace function holdfast.has_expired(finished_at timestamptz, outcome text, start timestamptz)
returns boolean language sql stable as $function$
  select finished_at <= case when starts_with(outcome, '{"keepMs":') then statement_timestamp() else start end
$function$;

-- Returns what to store for the outcome of an unfinished record, which may already have its own retention period.
-- since: 30
create or replace function holdfast.finished_outcome(unfinished text, outcome text)
returns text language sql immutable as $function$
  select coalesce(left(unfinished, -1) || ',' || substr(outcome, 2), outcome)
$function$;

-- Converts a record to the columns that servers read.
-- since: 10
create or replace function holdfast.intent_row(i holdfast.intents) returns table (
  namespace text, key text, fingerprint text, begun_ms double precision, lease_id text, token numeric, identity text,
  client_name text, finished_ms double precision, outcome text
)
language sql stable as $function$
  select i.namespace, i.key, i.fingerprint, extract(epoch from i.begun_at)::double precision * 1000, i.lease_id,
    i.token, i.identity, i.client_name,
    extract(epoch from i.finished_at)::double precision * 1000 - coalesce(holdfast.own_keep_ms(i.outcome), 0), i.outcome
$function$;

-- PostgreSQL's JSON operators reject a document with an escaped zero byte, which an error message may contain.
-- The pattern cannot match inside a JSON string, where quotes are escaped.
-- since: 14
create or replace function holdfast.outcome_kind(outcome text)
returns text language sql immutable as $function$
  select substring(outcome from '"kind":"(done|failed)"')
$function$;

-- Locks and returns the record of a key. Deletes an expired record, and returns null for it.
-- since: 10
create or replace function holdfast.intent_for_update(namespace text, key text, keep_ms double precision)
returns holdfast.intents language plpgsql volatile
set enable_seqscan = off
set enable_hashjoin = off
set enable_mergejoin = off
set jit = off
as $function$
#variable_conflict use_column
declare
  known holdfast.intents;
begin
  select * into known from holdfast.intents i
    where i.namespace = intent_for_update.namespace and i.key = intent_for_update.key for update;
  if holdfast.has_expired(known.finished_at, known.outcome, clock_timestamp() - keep_ms * interval '1 ms') then
    delete from holdfast.intents i where i.namespace = known.namespace and i.key = known.key;
    known := null;
  end if;
  return known;
end
$function$;

-- Starts attempts. Answers "new" if the caller may do the work, "finished", "in_progress" if the record's token is not
-- lower than the caller's, or "unknown" if an earlier attempt left no outcome and is not taken over.
-- since: 10
create or replace function holdfast.begin_intents(
  keep_ms double precision, namespaces text[], keys text[], fingerprints text[], lease_ids text[], tokens numeric[],
  identities text[], client_names text[], take_overs boolean[]
) returns table (
  entry integer, state text, namespace text, key text, fingerprint text, begun_ms double precision, lease_id text,
  token numeric, identity text, client_name text, finished_ms double precision, outcome text
)
language plpgsql volatile
set enable_seqscan = off
set enable_hashjoin = off
set enable_mergejoin = off
set jit = off
as $function$
#variable_conflict use_column
declare
  a record;
  known holdfast.intents;
begin
  perform set_config('synchronous_commit', 'on', true);
  keep_ms := holdfast.retention_ms(keep_ms);
  for a in
    select * from unnest(namespaces, keys, fingerprints, lease_ids, tokens, identities, client_names, take_overs)
      with ordinality as a (namespace, key, fingerprint, lease_id, token, identity, client_name, take_over, entry)
    order by a.namespace collate "C", a.key collate "C", a.entry
  loop
    loop
      known := holdfast.intent_for_update(a.namespace, a.key, keep_ms);
      exit when known.key is not null;
      insert into holdfast.intents as i
        values (a.namespace, a.key, a.fingerprint, clock_timestamp(), a.lease_id, a.token, a.identity, a.client_name)
        on conflict do nothing returning * into known;
      exit when known.key is not null;
    end loop;
    if known.finished_at is not null then
      state := 'finished';
    elsif known.lease_id = a.lease_id and known.token = a.token and known.identity in ('', a.identity) then
      state := 'new';
    elsif known.token >= a.token then
      state := 'in_progress';
    elsif not a.take_over or known.fingerprint <> a.fingerprint then
      state := 'unknown';
    else
      state := 'new';
      update holdfast.intents i
        set lease_id = a.lease_id, token = a.token, identity = a.identity, client_name = a.client_name
        where i.namespace = a.namespace and i.key = a.key returning * into known;
    end if;
    return query select a.entry::integer, state, r.* from holdfast.intent_row(known) r;
  end loop;
end
$function$;

-- Like begin_intents(), and gives the records of the attempts that may start their own retention periods, unless null.
-- since: 30
create or replace function holdfast.begin_kept_intents(
  keep_ms double precision, namespaces text[], keys text[], fingerprints text[], lease_ids text[], tokens numeric[],
  identities text[], client_names text[], take_overs boolean[], own_keeps bigint[]
) returns table (
  entry integer, state text, namespace text, key text, fingerprint text, begun_ms double precision, lease_id text,
  token numeric, identity text, client_name text, finished_ms double precision, outcome text
)
language plpgsql volatile
set enable_seqscan = off
set jit = off
as $function$
begin
  perform set_config('synchronous_commit', 'on', true);
  for entry, state, namespace, key, fingerprint, begun_ms, lease_id, token, identity, client_name, finished_ms, outcome in
    select * from holdfast.begin_intents(
      keep_ms, namespaces, keys, fingerprints, lease_ids, tokens, identities, client_names, take_overs)
  loop
    if state = 'new' and own_keeps[entry] is not null then
      outcome := '{"keepMs":' || own_keeps[entry] || '}';
      update holdfast.intents i set outcome = begin_kept_intents.outcome
        where i.namespace = namespaces[entry] and i.key = keys[entry];
    end if;
    return next;
  end loop;
end
$function$;

-- Records outcomes, unless another attempt has taken over. An empty outcome means that nothing was done, and deletes
-- the record.
-- since: 10
create or replace function holdfast.finish_intents(
  keep_ms double precision, namespaces text[], keys text[], lease_ids text[], tokens numeric[], identities text[],
  outcomes text[]
) returns table (entry integer, recorded boolean)
language plpgsql volatile
set enable_seqscan = off
set enable_hashjoin = off
set enable_mergejoin = off
set jit = off
as $function$
#variable_conflict use_column
declare
  a record;
  known holdfast.intents;
begin
  perform set_config('synchronous_commit', 'on', true);
  keep_ms := holdfast.retention_ms(keep_ms);
  for a in
    select * from unnest(namespaces, keys, lease_ids, tokens, identities, outcomes)
      with ordinality as a (namespace, key, lease_id, token, identity, outcome, entry)
    order by a.namespace collate "C", a.key collate "C", a.entry
  loop
    known := holdfast.intent_for_update(a.namespace, a.key, keep_ms);
    entry := a.entry;
    if known.key is null then
      recorded := a.outcome = '';
    elsif known.lease_id <> a.lease_id or known.token <> a.token or known.identity not in ('', a.identity) then
      recorded := false;
    elsif known.finished_at is not null then
      recorded := a.outcome <> '' and holdfast.outcome_kind(a.outcome) = holdfast.outcome_kind(known.outcome);
    else
      recorded := true;
      if a.outcome = '' then
        delete from holdfast.intents i where i.namespace = a.namespace and i.key = a.key;
      else
        update holdfast.intents i set outcome = holdfast.finished_outcome(i.outcome, a.outcome),
            finished_at = clock_timestamp() + coalesce(holdfast.own_keep_ms(i.outcome), 0) * interval '1 ms'
          where i.namespace = a.namespace and i.key = a.key;
      end if;
    end if;
    return next;
  end loop;
end
$function$;

-- Gives an outcome to the unfinished attempt of an earlier lease, or deletes the record if new_outcome is empty. An
-- empty new_outcome also deletes a finished record that has its own retention period. by_client is not stored.
-- since: 10
create or replace function holdfast.settle_intent(
  keep_ms double precision, in_namespace text, at_key text, by_lease text, by_token numeric, by_identity text,
  by_client text, new_outcome text
) returns table (
  entry integer, state text, namespace text, key text, fingerprint text, begun_ms double precision, lease_id text,
  token numeric, identity text, client_name text, finished_ms double precision, outcome text
)
language plpgsql volatile
set enable_seqscan = off
set enable_hashjoin = off
set enable_mergejoin = off
set jit = off
as $function$
#variable_conflict use_column
declare
  known holdfast.intents;
begin
  perform set_config('synchronous_commit', 'on', true);
  keep_ms := holdfast.retention_ms(keep_ms);
  known := holdfast.intent_for_update(in_namespace, at_key, keep_ms);
  if known.key is null then
    return;
  end if;
  state := 'left';
  if known.finished_at is not null and (new_outcome <> '' or holdfast.own_keep_ms(known.outcome) is null) then
    if known.lease_id = by_lease and known.token = by_token then
      state := 'settled';
    end if;
  elsif known.token < by_token then
    state := 'settled';
    if new_outcome = '' then
      delete from holdfast.intents i where i.namespace = known.namespace and i.key = known.key;
    else
      update holdfast.intents i set lease_id = by_lease, token = by_token,
          identity = by_identity, outcome = holdfast.finished_outcome(i.outcome, new_outcome),
          finished_at = clock_timestamp() + coalesce(holdfast.own_keep_ms(i.outcome), 0) * interval '1 ms'
        where i.namespace = known.namespace and i.key = known.key;
    end if;
  end if;
  return query select 1, state, r.* from holdfast.intent_row(known) r;
end
$function$;

-- Replaces the failed record of failed_lease with the unfinished one of a new attempt, for the rerun of a tick.
-- since: 30
create or replace function holdfast.reopen_intent(
  keep_ms double precision, in_namespace text, at_key text, by_lease text, by_token numeric, by_identity text,
  by_client text, failed_lease text
) returns void language plpgsql volatile
set enable_seqscan = off
set jit = off
as $function$
declare
  known holdfast.intents;
begin
  perform set_config('synchronous_commit', 'on', true);
  known := holdfast.intent_for_update(in_namespace, at_key, holdfast.retention_ms(keep_ms));
  if known.lease_id = failed_lease and holdfast.outcome_kind(known.outcome) = 'failed' then
    update holdfast.intents i set lease_id = by_lease, token = by_token, identity = by_identity,
        client_name = by_client, begun_at = clock_timestamp(), finished_at = null,
        outcome = '{"keepMs":' || holdfast.own_keep_ms(i.outcome) || '}'
      where i.namespace = in_namespace and i.key = at_key;
  end if;
end
$function$;

-- Inserts the records whose keys are free. Locks keys in the same order as the other intent functions.
-- since: 14
create or replace function holdfast.import_intents(
  keep_ms double precision, namespaces text[], keys text[], fingerprints text[], begun double precision[],
  lease_ids text[], tokens numeric[], identities text[], client_names text[], finished double precision[],
  outcomes text[]
) returns table (
  entry integer, state text, namespace text, key text, fingerprint text, begun_ms double precision, lease_id text,
  token numeric, identity text, client_name text, finished_ms double precision, outcome text
)
language plpgsql volatile
as $function$
#variable_conflict use_column
declare
  a record;
  known holdfast.intents;
  stored_end timestamptz;
begin
  perform set_config('synchronous_commit', 'on', true);
  keep_ms := holdfast.retention_ms(keep_ms);
  for a in
    select * from unnest(
      namespaces, keys, fingerprints, begun, lease_ids, tokens, identities, client_names, finished, outcomes
    ) with ordinality as a (
      namespace, key, fingerprint, begun_ms, lease_id, token, identity, client_name, finished_ms, outcome, entry
    )
    order by a.namespace collate "C", a.key collate "C", a.entry
  loop
    stored_end := to_timestamp((a.finished_ms + coalesce(holdfast.own_keep_ms(a.outcome), 0)) / 1000);
    loop
      state := 'existing';
      known := holdfast.intent_for_update(a.namespace, a.key, keep_ms);
      exit when known.key is not null;
      state := 'expired';
      exit when holdfast.has_expired(stored_end, a.outcome, clock_timestamp() - keep_ms * interval '1 ms');
      state := 'imported';
      insert into holdfast.intents
        values (a.namespace, a.key, a.fingerprint, to_timestamp(a.begun_ms / 1000), a.lease_id, a.token, a.identity,
          a.client_name, stored_end, nullif(a.outcome, ''))
        on conflict do nothing;
      exit when found;
    end loop;
    return query select a.entry::integer, state, r.* from holdfast.intent_row(known) r;
  end loop;
end
$function$;

-- Returns the unexpired records of the keys.
-- since: 10
create or replace function holdfast.find_intents(keep_ms double precision, namespaces text[], keys text[])
returns table (
  entry integer, state text, namespace text, key text, fingerprint text, begun_ms double precision, lease_id text,
  token numeric, identity text, client_name text, finished_ms double precision, outcome text
)
language sql volatile
set enable_seqscan = off
set enable_hashjoin = off
set enable_mergejoin = off
set jit = off
as $function$
  select holdfast.renew_retention(keep_ms, false);
  select a.entry::integer, 'found', r.*
  from unnest(namespaces, keys) with ordinality as a (namespace, key, entry)
  join holdfast.intents i on i.namespace = any (array[a.namespace]) and i.key = a.key
  cross join lateral holdfast.intent_row(i) r
  where holdfast.has_expired(i.finished_at, i.outcome, (select holdfast.retention_start(keep_ms))) is not true
$function$;

-- Of an outcome, a listing has only the kind and a command's exit code, because results can be large.
-- since: 10
create or replace function holdfast.list_intents(
  keep_ms double precision, only_namespace text, key_prefix text, unfinished boolean, after_namespace text,
  after_key text, most integer
) returns table (
  entry integer, state text, namespace text, key text, fingerprint text, begun_ms double precision, lease_id text,
  token numeric, identity text, client_name text, finished_ms double precision, outcome text
)
language plpgsql volatile
set plan_cache_mode = force_custom_plan
set enable_seqscan = off
set enable_sort = off
set jit = off
as $function$
#variable_conflict use_column
declare
  pattern constant text := regexp_replace(key_prefix, '([!%_])', e'!\\1', 'g') || '%';
begin
  perform holdfast.renew_retention(keep_ms, false);
  -- The keys with a prefix are one range of the index in each namespace. Only a plan for these values reads just those
  -- ranges, and uses the index of unfinished records. The limit also ends the search for further namespaces.
  return query
    with recursive spaces(name) as (
      select coalesce(nullif(only_namespace, ''), after_namespace) collate "C"
      union all
      select (
        select i.namespace from holdfast.intents i
        where i.namespace > s.name and (not unfinished or i.finished_at is null) order by i.namespace limit 1)
      from spaces s where only_namespace = '' and s.name is not null
    ), page as (
      select listed.i from spaces s cross join lateral (
        select i from holdfast.intents i
        where i.namespace = s.name and i.key like pattern escape '!'
          and i.key > case when s.name = after_namespace then after_key else '' end
          and (not unfinished or i.finished_at is null)
          and holdfast.has_expired(i.finished_at, i.outcome, (select holdfast.retention_start(keep_ms))) is not true
        order by i.key limit most) listed
      where s.name >= after_namespace limit most
    )
    select 1, 'found', r.namespace, r.key, r.fingerprint, r.begun_ms, r.lease_id, r.token, r.identity, r.client_name,
      r.finished_ms,
      json_strip_nulls(json_build_object('kind', holdfast.outcome_kind(r.outcome), 'message', '', 'json',
        '{"exitCode":' || substring(left(r.outcome, 96) from '"json":"[{] ?."exitCode.": ?([0-9]{1,3}) ?[,}]') || '}'
      ))::text
    from page cross join lateral holdfast.intent_row(page.i) r
    order by (page.i).namespace, (page.i).key;
end
$function$;

-- Begins and withdraws a record in the empty namespace, which no client can use, and rolls that back. The commit still
-- waits for the disk and for a synchronous standby, but holds no lock meanwhile.
-- since: 24
create or replace function holdfast.probe_intents(keep_ms double precision) returns void
language plpgsql volatile as $function$
declare
  keys constant text[] := array[pg_backend_pid()::text];
begin
  perform set_config('synchronous_commit', 'on', true);
  begin
    lock table holdfast.intents in row exclusive mode nowait;
    perform holdfast.begin_intents(keep_ms, '{""}', keys, '{""}', '{""}', '{0}', '{""}', '{""}', '{false}');
    perform holdfast.finish_intents(keep_ms, '{""}', keys, '{""}', '{0}', '{""}', '{""}');
    raise sqlstate 'HF000';
  exception when sqlstate 'HF000' then null;
  end;
end
$function$;

-- Deletes expired records, the oldest first, and returns their number. A record with its own retention period is deleted
-- one common period after it has expired.
-- since: 10
create or replace function holdfast.forget_intents(keep_ms double precision, most integer)
returns integer language plpgsql volatile
set enable_seqscan = off
set enable_hashjoin = off
set enable_mergejoin = off
set jit = off
as $function$
declare
  forgotten integer;
begin
  perform holdfast.renew_retention(keep_ms, false);
  -- A period lapses an hour after the first renewal that it has missed. The hour does not count from its own last row,
  -- or the first server to return from a long outage would decide alone.
  delete from holdfast.retentions r where r.seen_at + interval '2 min' < (
    select max(o.seen_at) from holdfast.retentions o where o.seen_at < statement_timestamp() - interval '1 hour');
  with deleted as (
    delete from holdfast.intents i using (
      select e.namespace, e.key from holdfast.intents e
      where e.finished_at <= (select holdfast.retention_start(keep_ms))
        -- Servers up to 0.11.0 register only once they use the records, so they get a day after an upgrade.
        and not exists (
          select from holdfast.migrations m join holdfast.migrations earlier on earlier.applied_at < m.applied_at
          where m.version = 24 and statement_timestamp() - m.applied_at between interval '-1 day' and interval '1 day')
      order by e.finished_at limit most for update skip locked
    ) as e where i.namespace = any (array[e.namespace]) and i.key = e.key returning 1
  )
  select count(*) into forgotten from deleted;
  return forgotten;
end
$function$;
