-- Grants of exclusive locks and permits. "Idioms" in ../README.md explains the parameters and the recurring tricks.
-- The variable hindrance is 0 if the call may grant, the milliseconds that are left during a pause, and null if the
-- server must send a heartbeat first.

-- Grants locks on one name each. Answers "granted", "held", or "mine" if the row has the hash of the request or one of
-- its earlier hashes. had_wants says that the server may have rows in holdfast.wants, which a grant must delete.
-- since: 10
create or replace function holdfast.acquire(
  server text, latest_ms double precision, longest_ms double precision, seen pg_lsn, had_wants boolean,
  namespaces text[], names text[], hashes uuid[], earlier text[], lease_ids text[], session_ids text[],
  client_names text[], ttls double precision[], covers double precision[], waits boolean[]
) returns table (
  entry bigint, outcome text, claim integer, token bigint, hash uuid, lease_id text, client_name text,
  held_ms double precision, left_ms double precision
)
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
  hindrance double precision;
  begun constant timestamptz := clock_timestamp();
  horizon constant integer := age(pg_snapshot_xmin(pg_current_snapshot())::xid);
  answered integer := 0;
  written integer;
begin
  perform set_config('synchronous_commit', 'on', true);

  hindrance := holdfast.hindrance(acquire.latest_ms, acquire.longest_ms, acquire.seen);
  if hindrance is distinct from 0 then
    entry := 0;
    outcome := case when hindrance is null then 'late' else 'paused' end;
    return next;
  end if;

  -- The fast path. It runs a second time if some names had no row.
  for attempt in 1..2 loop
    if hindrance = 0 then
      return query
        update holdfast.leases l set
          token = greatest(
            case when l.token > 0 then l.token
              else coalesce((select f.token from holdfast.floors f where f.namespace = l.namespace), 0) end + 1,
            (extract(epoch from begun) * 1000000)::bigint),
          expires_at = begun + coalesce(b.cover_ms, covers[1]) * interval '1 ms',
          hash = b.hash, ttl_ms = coalesce(b.ttl_ms, ttls[1]), granted_at = begun, lease_id = b.lease_id,
          session_id = coalesce(b.session_id, session_ids[1]), client_name = coalesce(b.client_name, client_names[1])
        from unnest(namespaces, names, hashes, lease_ids, session_ids, client_names, ttls, covers) with ordinality
          b(namespace, name, hash, lease_id, session_id, client_name, ttl_ms, cover_ms, entry)
        where l.namespace = any (array[coalesce(b.namespace, namespaces[1])]) and l.name = b.name
          and l.expires_at <= holdfast.checked_time()
          and age(l.xmax) > horizon -- No running transaction has touched the row.
        returning b.entry, 'granted', null::integer, l.token, null::uuid, null, null, null::double precision,
          null::double precision;
      get diagnostics written = row_count;
      answered := answered + written;
    end if;
    exit when attempt = 2 or (answered = entries and not had_wants);

    -- All other statements need a value for each entry.
    if cardinality(namespaces) < entries then namespaces := array_fill(namespaces[1], array[entries]); end if;
    if cardinality(earlier) < entries then earlier := array_fill(earlier[1], array[entries]); end if;
    if cardinality(session_ids) < entries then session_ids := array_fill(session_ids[1], array[entries]); end if;
    if cardinality(client_names) < entries then client_names := array_fill(client_names[1], array[entries]); end if;
    if cardinality(ttls) < entries then ttls := array_fill(ttls[1], array[entries]); end if;
    if cardinality(covers) < entries then covers := array_fill(covers[1], array[entries]); end if;
    if cardinality(waits) < entries then waits := array_fill(waits[1], array[entries]); end if;
    exit when answered = entries or hindrance is distinct from 0;

    insert into holdfast.leases (namespace, name)
      select c.namespace, c.name
      from unnest(namespaces, names) c(namespace, name)
      where not exists (select from holdfast.leases l where (l.namespace, l.name) = (c.namespace, c.name) offset 0)
      order by 1, 2
      on conflict do nothing;
    exit when not found;
  end loop;

  -- The slow path, for free rows that another transaction has touched lately.
  if hindrance = 0 and answered < entries then
    return query
      with locked as materialized (
        select b.*, l.ctid as place
        from unnest(namespaces, names, hashes, lease_ids, session_ids, client_names, ttls, covers) with ordinality
          b(namespace, name, hash, lease_id, session_id, client_name, ttl_ms, cover_ms, entry)
        join holdfast.leases l on l.namespace = any (array[b.namespace]) and l.name = b.name
        where l.expires_at <= holdfast.checked_time()
        for update of l skip locked
      ), now as materialized (select clock_timestamp() as time, count(*) from locked) -- Counting locks all rows first.
      update holdfast.leases l set
        token = greatest(
          case when l.token > 0 then l.token
            else coalesce((select f.token from holdfast.floors f where f.namespace = l.namespace), 0) end + 1,
          (extract(epoch from now.time) * 1000000)::bigint),
        expires_at = now.time + b.cover_ms * interval '1 ms',
        hash = b.hash, ttl_ms = b.ttl_ms, granted_at = now.time,
        lease_id = b.lease_id, session_id = b.session_id, client_name = b.client_name
      from locked b, now
      where l.ctid = b.place and l.expires_at <= now.time
      returning b.entry, 'granted', null::integer, l.token, null::uuid, null, null, null::double precision,
        null::double precision;
    get diagnostics written = row_count;
    answered := answered + written;
  end if;

  if had_wants and answered > 0 then
    delete from holdfast.wants w using unnest(namespaces, names, hashes) b(namespace, name, hash)
      where w.namespace = any (array[b.namespace]) and w.name = b.name and (w.server = acquire.server) is true
        and exists (
          select from holdfast.leases l where (l.namespace, l.name, l.hash) = (b.namespace, b.name, b.hash) offset 0);
  end if;

  -- Reports who holds the other names, and records that this server waits for them.
  if answered < entries then
    return query
      with taken as materialized (
        select b.*, l.token, l.hash as held_hash, l.lease_id, l.client_name, l.granted_at, l.expires_at,
          l.hash = b.hash or l.hash = any (b.earlier::uuid[]) as own
        from unnest(namespaces, names, hashes, earlier, waits) with ordinality
          b(namespace, name, hash, earlier, waits, entry)
        join holdfast.leases l on l.namespace = any (array[b.namespace]) and l.name = b.name
        where l.expires_at > clock_timestamp()
      ), wanted as (
        insert into holdfast.wants as w (namespace, name, server, until)
          select t.namespace, t.name, acquire.server, clock_timestamp() + interval '1 s'
          from taken t where t.waits and t.own is not true order by 1, 2
          on conflict (namespace, name, server) do update set until = excluded.until
            where w.until < excluded.until - interval '0.5 s'
      )
      select t.entry, case when t.own then 'mine' else 'held' end, 1, t.token, t.held_hash, t.lease_id, t.client_name,
        extract(epoch from clock_timestamp() - t.granted_at)::double precision * 1000,
        extract(epoch from t.expires_at - clock_timestamp())::double precision * 1000
      from taken t
      -- "mine" delivers a grant, which the old primary may have undone. It must wait for the end of a pause.
      where hindrance = 0 or t.own is not true;
  end if;
end
$function$;

-- Like acquire(), for locks on several names: each request gets all of its names under one token, or none. Request n
-- has sizes[n] names, starting at firsts[n]. In the answer "held", claim is the position of the first name that is
-- taken.
-- since: 10
create or replace function holdfast.acquire_together(
  server text, latest_ms double precision, longest_ms double precision, seen pg_lsn, firsts integer[], sizes integer[],
  namespaces text[], names text[], hashes uuid[], earlier text[], lease_ids text[], session_ids text[],
  client_names text[], ttls double precision[], covers double precision[], waits boolean[]
) returns table (
  entry bigint, outcome text, claim integer, token bigint, hash uuid, lease_id text, client_name text,
  held_ms double precision, left_ms double precision
)
language plpgsql volatile
set plan_cache_mode = force_generic_plan
set enable_seqscan = off
set enable_hashjoin = off
set enable_mergejoin = off
set jit = off
as $function$
#variable_conflict use_column
declare
  hindrance double precision;
  own uuid[];
  claimed_namespaces text[];
  claimed_names text[];
  locked record;
  now timestamptz;
  granted bigint;
begin
  perform set_config('synchronous_commit', 'on', true);

  hindrance := holdfast.hindrance(acquire_together.latest_ms, acquire_together.longest_ms, acquire_together.seen);
  if hindrance is distinct from 0 then
    entry := 0;
    outcome := case when hindrance is null then 'late' else 'paused' end;
    return next;
    return;
  end if;

  insert into holdfast.leases (namespace, name)
    select c.namespace, c.name
    from unnest(namespaces, names) c(namespace, name)
    where not exists (select from holdfast.leases l where (l.namespace, l.name) = (c.namespace, c.name) offset 0)
    order by 1, 2
    on conflict do nothing;
  for n in 1..cardinality(sizes) loop
    own := earlier[n]::uuid[] || hashes[n];
    claimed_namespaces := namespaces[firsts[n]:firsts[n] + sizes[n] - 1];
    claimed_names := names[firsts[n]:firsts[n] + sizes[n] - 1];
    -- Locks the rows that are free, or that this request has already.
    select count(*) as rows, array_agg(l.place) as places, bool_and(l.is_valid) as are_valid,
        min(l.token) as least_token, max(l.token) as token, (array_agg(l.hash))[1] as hash
      into locked
      from (
        select l.ctid as place, l.hash, l.expires_at > clock_timestamp() as is_valid,
          case when l.token > 0 then l.token
            else coalesce((select f.token from holdfast.floors f where f.namespace = l.namespace), 0) end as token
        from unnest(claimed_namespaces, claimed_names) c(namespace, name)
        join holdfast.leases l on l.namespace = any (array[c.namespace]) and l.name = c.name
        where l.expires_at <= holdfast.checked_time() or l.hash = any (own)
        for update of l skip locked
      ) l;
    now := clock_timestamp();
    if locked.rows < sizes[n] then
      return query
        select n::bigint, 'held', c.claim::integer, l.token, l.hash, l.lease_id, l.client_name,
          extract(epoch from now - l.granted_at)::double precision * 1000,
          extract(epoch from l.expires_at - now)::double precision * 1000
        from unnest(claimed_namespaces, claimed_names) with ordinality c(namespace, name, claim)
        join holdfast.leases l on l.namespace = any (array[c.namespace]) and l.name = c.name
        where l.expires_at > now and (l.hash = any (own)) is not true
        order by c.claim limit 1;
      if waits[n] then
        insert into holdfast.wants as w (namespace, name, server, until)
          select c.namespace, c.name, acquire_together.server, now + interval '1 s'
          from unnest(claimed_namespaces, claimed_names) c(namespace, name) order by 1, 2
          on conflict (namespace, name, server) do update set until = excluded.until
            where w.until < excluded.until - interval '0.5 s';
      end if;
    elsif locked.are_valid and locked.least_token = locked.token then
      -- An earlier call has granted all the names. The remains of such a grant would be granted anew below.
      return query select n::bigint, 'mine', 1, locked.token, locked.hash, null, null,
        null::double precision, null::double precision;
    else
      granted := greatest(locked.token + 1, (extract(epoch from now) * 1000000)::bigint);
      update holdfast.leases l set
        token = granted, expires_at = now + covers[n] * interval '1 ms',
        hash = hashes[n], ttl_ms = ttls[n], granted_at = now,
        lease_id = lease_ids[n], session_id = session_ids[n], client_name = client_names[n]
      from unnest(locked.places) f(place)
      where l.ctid = f.place;
      delete from holdfast.wants w using unnest(claimed_namespaces, claimed_names) c(namespace, name)
        where w.namespace = any (array[c.namespace]) and w.name = c.name
          and (w.server = acquire_together.server) is true;
      return query select n::bigint, 'granted', 1, granted, hashes[n], null, null,
        null::double precision, null::double precision;
    end if;
  end loop;
end
$function$;

-- Passes locks from their holders straight to the next waiters, even if they have expired. Answers "granted" or "lost".
-- stood says that the old lease was still valid, and wanted that another server has waiters too.
-- since: 10
create or replace function holdfast.hand_off(
  server text, latest_ms double precision, longest_ms double precision, seen pg_lsn, namespaces text[], names text[],
  from_hashes uuid[], from_tokens bigint[], hashes uuid[], lease_ids text[], session_ids text[], client_names text[],
  ttls double precision[], covers double precision[]
) returns table (entry bigint, outcome text, token bigint, stood boolean, wanted boolean)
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
  hindrance double precision;
  written integer := 0;
begin
  perform set_config('synchronous_commit', 'on', true);

  hindrance := holdfast.hindrance(hand_off.latest_ms, hand_off.longest_ms, hand_off.seen);
  if hindrance = 0 then
    return query
      with locked as materialized (
        select b.*, l.expires_at, l.ctid as place
        from unnest(
          namespaces, names, from_hashes, from_tokens, hashes, lease_ids, session_ids, client_names, ttls, covers
        ) with ordinality b(
          namespace, name, from_hash, from_token, hash, lease_id, session_id, client_name, ttl_ms, cover_ms, entry
        )
        join holdfast.leases l on l.namespace = any (array[b.namespace]) and l.name = b.name
        where l.hash = b.from_hash and l.token = b.from_token
        for update of l skip locked
      ), now as materialized (select clock_timestamp() as time, count(*) from locked) -- Counting locks all rows first.
      update holdfast.leases l set
        token = greatest(l.token + 1, (extract(epoch from now.time) * 1000000)::bigint),
        expires_at = now.time + b.cover_ms * interval '1 ms',
        hash = b.hash, ttl_ms = b.ttl_ms, granted_at = now.time,
        lease_id = b.lease_id, session_id = b.session_id, client_name = b.client_name
      from locked b, now
      where l.ctid = b.place
      returning b.entry, 'granted', l.token, b.expires_at > now.time, exists (
        select from holdfast.wants w
        where w.namespace = l.namespace and w.name = l.name
          and w.server <> hand_off.server and w.until > clock_timestamp());
    get diagnostics written = row_count;
  else
    entry := 0;
    outcome := case when hindrance is null then 'late' else 'paused' end;
    return next;
  end if;
  if written < entries then
    -- A row that the next holder has already is lost too: it may expire too soon, or an undo may be on its way.
    return query
      select b.entry, 'lost', l.token, true, false
      from unnest(namespaces, names, from_hashes, from_tokens, hashes) with ordinality
        b(namespace, name, from_hash, from_token, hash, entry)
      left join holdfast.leases l on l.namespace = any (array[b.namespace]) and l.name = b.name
      where (l.hash = b.from_hash and l.token = b.from_token) is not true
        and (hindrance = 0 or l.hash is distinct from b.hash);
  end if;
end
$function$;
