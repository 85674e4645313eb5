-- Releases of exclusive locks and permits, and the removal of unused rows. See "Idioms" in ../README.md.

-- Frees each row that has one of the hashes, and the token unless that is null. Answers "released", or "gone" if the
-- lease had ended. wanted says that another server has waiters. The row keeps its token.
-- since: 10
create or replace function holdfast.release(
  server text, namespaces text[], names text[], hashes text[], tokens bigint[], waits boolean[]
) returns table (entry bigint, outcome text, wanted boolean)
language plpgsql volatile
set plan_cache_mode = force_generic_plan
set enable_seqscan = off
set enable_hashjoin = off
set enable_mergejoin = off
set jit = off
as $function$
#variable_conflict use_column
declare
  entries constant integer := cardinality(names);
  begun constant timestamptz := clock_timestamp();
  horizon constant integer := age(pg_snapshot_xmin(pg_current_snapshot())::xid);
  anybody_waits constant boolean := exists (select from holdfast.wants);
  answered integer;
  written integer;
begin
  -- If a crash undoes a release, the name only stays taken until its expiry.
  perform set_config('synchronous_commit', 'off', true);

  -- The fast path.
  return query
    update holdfast.leases l set
      expires_at = '-infinity', hash = null, lease_id = null, session_id = null, client_name = null
    from unnest(namespaces, names, hashes, tokens) with ordinality b(namespace, name, hashes, token, entry)
    where l.namespace = any (array[coalesce(b.namespace, namespaces[1])]) and l.name = b.name
      and l.hash = any (b.hashes::uuid[]) and (b.token is null or l.token = b.token) and l.expires_at > begun
      and age(l.xmax) > horizon -- No running transaction has touched the row.
    returning b.entry, 'released', anybody_waits and exists (
        select from holdfast.wants w
        where w.namespace = l.namespace and w.name = l.name
          and w.server <> release.server and w.until > clock_timestamp());
  get diagnostics answered = row_count;
  if answered < entries or true = any (waits) then
    if cardinality(namespaces) < entries then namespaces := array_fill(namespaces[1], array[entries]); end if;
    if cardinality(waits) < entries then waits := array_fill(waits[1], array[entries]); end if;
  end if;

  -- The slow path, for rows that have expired, or that another transaction has touched lately.
  if answered < entries then
    return query
      with locked as materialized (
        select b.entry, l.expires_at, l.ctid as place
        from unnest(namespaces, names, hashes, tokens) with ordinality b(namespace, name, hashes, token, entry)
        join holdfast.leases l on l.namespace = any (array[b.namespace]) and l.name = b.name
        where l.hash = any (b.hashes::uuid[]) and (b.token is null or l.token = b.token)
        for update of l skip locked
      ), now as materialized (select clock_timestamp() as time, count(*) from locked) -- Counting locks all rows first.
      update holdfast.leases l set
        expires_at = '-infinity', hash = null, lease_id = null, session_id = null, client_name = null
      from locked b, now
      where l.ctid = b.place
      returning b.entry, case when b.expires_at > now.time then 'released' else 'gone' end, exists (
        select from holdfast.wants w
        where w.namespace = l.namespace and w.name = l.name
          and w.server <> release.server and w.until > clock_timestamp());
    get diagnostics written = row_count;
    -- A lease whose row was skipped is not gone. It gets no answer, and the server tries again.
    if answered + written < entries then
      return query
        select b.entry, 'gone', false
        from unnest(namespaces, names, hashes, tokens) with ordinality b(namespace, name, hashes, token, entry)
        left join holdfast.leases l on l.namespace = any (array[b.namespace]) and l.name = b.name
        where (l.hash = any (b.hashes::uuid[]) and (b.token is null or l.token = b.token)) is not true;
    end if;
  end if;

  -- This server yields these names to other servers, although it has waiters of its own.
  if true = any (waits) then
    insert into holdfast.wants as w (namespace, name, server, until)
      select b.namespace, b.name, release.server, clock_timestamp() + interval '1 s'
      from unnest(namespaces, names, waits) b(namespace, name, waits) where b.waits order by 1, 2
      on conflict (namespace, name, server) do update set until = excluded.until;
  end if;
end
$function$;

-- Remembers the keys of released unary locks. Always returns true, so that a statement can call it in its "where"
-- clause, before it releases the leases.
-- since: 16
create or replace function holdfast.retire_keys(ids uuid[], keep_ms double precision) returns boolean
language plpgsql volatile
set plan_cache_mode = force_generic_plan
set enable_seqscan = off
set jit = off
as $function$
declare
  now constant timestamptz := clock_timestamp();
begin
  insert into holdfast.released_keys (id, until)
    select distinct k.id, now + keep_ms * interval '1 ms' from unnest(ids) k(id) order by 1
    on conflict (id) do update set until = excluded.until;
  -- On average, this can delete five times as many rows as are inserted.
  if random() * 100 < cardinality(ids) then
    delete from holdfast.released_keys r where r.ctid = any (array(
      select e.ctid from holdfast.released_keys e where e.until < now order by e.until limit 640
      for update skip locked));
  end if;
  return true;
end
$function$;

-- Returns the 1-based indexes of the ids that are retired.
-- since: 16
create or replace function holdfast.retired_keys(ids uuid[]) returns table (entry integer)
language plpgsql volatile
set plan_cache_mode = force_generic_plan
set enable_seqscan = off
set enable_hashjoin = off
set enable_mergejoin = off
set jit = off
as $function$
begin
  return query
    select k.entry::integer from unnest(ids) with ordinality k(id, entry)
    join holdfast.released_keys r on r.id = any (array[k.id])
    where (r.until > clock_timestamp()) is true;
end
$function$;

-- Deletes the long-unused rows among the next "most". Returns the last key that it read, or no row at the table's end.
-- A lease stays for a minute after its expiry, because the server checks the clock only roughly: see purger.ts.
-- since: 10
create or replace function holdfast.purge(after_namespace text, after_name text, most integer)
returns table (namespace text, name text, purged bigint)
language plpgsql volatile
set enable_seqscan = off
set jit = off
as $function$
#variable_conflict use_column
begin
  -- These statements read whole tables, so they run only at the start of a round.
  if after_namespace = '' then
    delete from holdfast.wants w where w.until < clock_timestamp() - interval '1 min';
    delete from holdfast.shares s where s.expires_at < holdfast.checked_time() - interval '1 min';
  end if;
  return query
    with looked_at as materialized (
      select l.namespace, l.name, l.ctid as place from holdfast.leases l
      where (l.namespace, l.name) > (after_namespace, after_name) order by l.namespace, l.name limit most
    ), idle as materialized (
      select l.namespace, l.token, l.ctid as place from looked_at a join holdfast.leases l on l.ctid = a.place
      where l.expires_at < holdfast.checked_time() - interval '1 min'
        and coalesce(l.granted_at, '-infinity') < clock_timestamp() - interval '10 min'
      for update of l skip locked
    ), raised as (
      insert into holdfast.floors as f (namespace, token)
        select i.namespace, max(i.token) from idle i group by 1 order by 1
        on conflict on constraint floors_pkey do update set token = greatest(f.token, excluded.token)
    ), deleted as (
      delete from holdfast.leases l using idle i where l.ctid = i.place returning 1
    )
    select a.namespace, a.name, (select count(*) from deleted)
    from looked_at a order by a.namespace desc, a.name desc limit 1;
end
$function$;
