-- needs-server: 1
-- Delivers no grant during a pause: the old primary may have undone it. The argument is in docs/internals/postgres.md.

create or replace function holdfast.acquire(
  server text,
  latest_ms double precision,
  longest_ms double precision,
  seen pg_lsn,
  had_wants boolean,
  namespaces text[],
  names text[],
  hashes uuid[],
  earlier text[],
  lease_ids text[],
  session_ids text[],
  client_names text[],
  ttls double precision[],
  covers double precision[],
  waits boolean[]
) returns table (entry bigint, outcome text, claim integer, token bigint, hash uuid, lease_id text, client_name text, held_ms double precision, left_ms double precision)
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
  if hindrance = 0 then
    for attempt in 1..2 loop
      return query
        update holdfast.leases l set
          token = greatest(case when l.token > 0 then l.token
        else coalesce((select f.token from holdfast.floors f where f.namespace = l.namespace), 0) end + 1, (extract(epoch from begun) * 1000000)::bigint),
          expires_at = begun + coalesce(b.cover_ms, covers[1]) * interval '1 ms',
          hash = b.hash, ttl_ms = coalesce(b.ttl_ms, ttls[1]), granted_at = begun, lease_id = b.lease_id,
          session_id = coalesce(b.session_id, session_ids[1]), client_name = coalesce(b.client_name, client_names[1])
        from unnest(namespaces, names, hashes, lease_ids, session_ids, client_names, ttls, covers) with ordinality
          b(namespace, name, hash, lease_id, session_id, client_name, ttl_ms, cover_ms, entry)
        where b.entry between 1 and 1000000 and l.namespace = coalesce(b.namespace, namespaces[1]) and l.name = b.name
          and l.expires_at <= begun and age(l.xmax) > horizon
        returning b.entry, 'granted', null::integer, l.token, null::uuid, null, null, null::double precision,
          null::double precision;
      get diagnostics written = row_count;
      answered := answered + written;
      exit when attempt = 2 or answered = entries;
    if cardinality(namespaces) < entries then namespaces := array_fill(namespaces[1], array[entries]); end if;
    if cardinality(earlier) < entries then earlier := array_fill(earlier[1], array[entries]); end if;
    if cardinality(session_ids) < entries then session_ids := array_fill(session_ids[1], array[entries]); end if;
    if cardinality(client_names) < entries then client_names := array_fill(client_names[1], array[entries]); end if;
    if cardinality(ttls) < entries then ttls := array_fill(ttls[1], array[entries]); end if;
    if cardinality(covers) < entries then covers := array_fill(covers[1], array[entries]); end if;
    if cardinality(waits) < entries then waits := array_fill(waits[1], array[entries]); end if;
      insert into holdfast.leases (namespace, name)
    select c.namespace, c.name
    from unnest(namespaces, names) c(namespace, name)
    where not exists (select from holdfast.leases l where l.namespace = c.namespace and l.name = c.name)
    order by 1, 2
    on conflict do nothing;
      get diagnostics written = row_count;
      exit when written = 0;
    end loop;
    if answered < entries then
      return query
        with locked as materialized (
          select b.*, l.ctid as place
          from unnest(namespaces, names, hashes, lease_ids, session_ids, client_names, ttls, covers) with ordinality
            b(namespace, name, hash, lease_id, session_id, client_name, ttl_ms, cover_ms, entry)
          join holdfast.leases l on l.namespace = b.namespace and l.name = b.name
          where l.expires_at <= clock_timestamp()
          for update of l skip locked
        ), now as materialized (select clock_timestamp() as time, count(*) from locked)
        update holdfast.leases l set
          token = greatest(case when l.token > 0 then l.token
        else coalesce((select f.token from holdfast.floors f where f.namespace = l.namespace), 0) end + 1, (extract(epoch from now.time) * 1000000)::bigint),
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
  else
    entry := 0;
    outcome := case when hindrance is null then 'late' else 'paused' end;
    return next;
  end if;
  if had_wants or answered < entries then
    if cardinality(namespaces) < entries then namespaces := array_fill(namespaces[1], array[entries]); end if;
    if cardinality(earlier) < entries then earlier := array_fill(earlier[1], array[entries]); end if;
    if cardinality(session_ids) < entries then session_ids := array_fill(session_ids[1], array[entries]); end if;
    if cardinality(client_names) < entries then client_names := array_fill(client_names[1], array[entries]); end if;
    if cardinality(ttls) < entries then ttls := array_fill(ttls[1], array[entries]); end if;
    if cardinality(covers) < entries then covers := array_fill(covers[1], array[entries]); end if;
    if cardinality(waits) < entries then waits := array_fill(waits[1], array[entries]); end if;
  end if;
  if had_wants and answered > 0 then
    delete from holdfast.wants w using unnest(namespaces, names, hashes) b(namespace, name, hash), holdfast.leases l
      where w.namespace = b.namespace and w.name = b.name and w.server = acquire.server
        and l.namespace = b.namespace and l.name = b.name and l.hash = b.hash;
  end if;
  if answered < entries then
    return query
      with taken as materialized (
        select b.*, l.token, l.hash as held_hash, l.lease_id, l.client_name, l.granted_at, l.expires_at,
          l.hash = b.hash or l.hash = any (b.earlier::uuid[]) as own
        from unnest(namespaces, names, hashes, earlier, waits) with ordinality
          b(namespace, name, hash, earlier, waits, entry)
        join holdfast.leases l on l.namespace = b.namespace and l.name = b.name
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
      where hindrance = 0 or t.own is not true;
  end if;
end
$function$;

create or replace function holdfast.hand_off(
  server text,
  latest_ms double precision,
  longest_ms double precision,
  seen pg_lsn,
  namespaces text[],
  names text[],
  from_hashes uuid[],
  from_tokens bigint[],
  hashes uuid[],
  lease_ids text[],
  session_ids text[],
  client_names text[],
  ttls double precision[],
  covers double precision[]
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
        join holdfast.leases l on l.namespace = b.namespace and l.name = b.name
        where l.hash = b.from_hash and l.token = b.from_token
        for update of l skip locked
      ), now as materialized (select clock_timestamp() as time, count(*) from locked)
      update holdfast.leases l set
        token = greatest(case when l.token > 0 then l.token
        else coalesce((select f.token from holdfast.floors f where f.namespace = l.namespace), 0) end + 1, (extract(epoch from now.time) * 1000000)::bigint),
        expires_at = now.time + b.cover_ms * interval '1 ms',
        hash = b.hash, ttl_ms = b.ttl_ms, granted_at = now.time,
        lease_id = b.lease_id, session_id = b.session_id, client_name = b.client_name
      from locked b, now
      where l.ctid = b.place
      returning b.entry, 'granted', l.token, b.expires_at > now.time, exists (
        select from holdfast.wants w
        where w.namespace = l.namespace and w.name = l.name and w.server <> hand_off.server and w.until > clock_timestamp());
    get diagnostics written = row_count;
  else
    entry := 0;
    outcome := case when hindrance is null then 'late' else 'paused' end;
    return next;
  end if;
  if written < entries then
    return query
      select b.entry, case when l.hash = b.hash and l.expires_at > clock_timestamp() then 'granted' else 'lost' end,
        l.token, true, exists (
        select from holdfast.wants w
        where w.namespace = l.namespace and w.name = l.name and w.server <> hand_off.server and w.until > clock_timestamp())
      from unnest(namespaces, names, from_hashes, from_tokens, hashes) with ordinality
        b(namespace, name, from_hash, from_token, hash, entry)
      left join holdfast.leases l on l.namespace = b.namespace and l.name = b.name
      where (l.hash = b.from_hash and l.token = b.from_token) is not true
        and (hindrance = 0 or l.hash is distinct from b.hash);
  end if;
end
$function$;

-- Returns the adoptions to refuse: during a pause, those that would deliver a grant. A late call does no harm.
create or replace function holdfast.withheld_adoptions(seen pg_lsn, delivers boolean[], bids integer[])
returns integer[] language plpgsql volatile as $function$
begin
  if true = any (delivers) then
    if holdfast.hindrance('infinity', 0, seen) is distinct from 0 then
      return array(select distinct b.bid from unnest(bids, delivers) b(bid, delivers) where b.delivers);
    end if;
  end if;
  return '{}';
end
$function$;

-- Moves exclusive leases to new hashes. "delivers" marks the adoptions whose client has not received the grant.
create or replace function holdfast.adopt_leases(
  seen pg_lsn,
  delivers boolean[],
  bids integer[],
  sizes integer[],
  namespaces text[],
  names text[],
  presented text[],
  tokens bigint[],
  hashes uuid[],
  lease_ids text[],
  session_ids text[],
  client_names text[],
  ttls double precision[],
  covers double precision[]
) returns table (bid integer, outcome text, token bigint)
language plpgsql volatile
set plan_cache_mode = force_generic_plan
set enable_seqscan = off
set enable_hashjoin = off
set enable_mergejoin = off
set jit = off
as $function$
#variable_conflict use_column
declare
  withheld constant integer[] := holdfast.withheld_adoptions(seen, delivers, bids);
  entries constant integer := cardinality(names);
  written integer;
begin
  perform set_config('synchronous_commit', 'on', true);

  return query
    with locked as materialized (
      select b.*, l.ctid as place
      from unnest(
        bids, sizes, namespaces, names, presented, tokens, hashes, lease_ids, session_ids, client_names, ttls, covers
      ) b(bid, size, namespace, name, presented, token, hash, lease_id, session_id, client_name, ttl_ms, cover_ms)
      join holdfast.leases l on l.namespace = b.namespace and l.name = b.name
      where l.token = b.token and l.hash = any (b.presented::uuid[]) and l.expires_at > clock_timestamp()
        and b.bid <> all (withheld)
      for update of l skip locked
    ), now as materialized (select clock_timestamp() as time, count(*) from locked), counted as materialized (
      select b.*, count(*) over (partition by b.bid) as found from locked b
    )
    update holdfast.leases l set
      expires_at = greatest(l.expires_at, now.time + b.cover_ms * interval '1 ms'),
      hash = b.hash, ttl_ms = b.ttl_ms,
      lease_id = b.lease_id, session_id = b.session_id, client_name = b.client_name
    from counted b, now
    where l.ctid = b.place and b.found = b.size
    returning b.bid, 'adopted', l.token;
  get diagnostics written = row_count;
  if written < entries then
    return query
      select b.bid, 'lost', b.token
      from unnest(bids, namespaces, names, presented, tokens, hashes) b(bid, namespace, name, presented, token, hash)
      left join holdfast.leases l on l.namespace = b.namespace and l.name = b.name
      where (l.token = b.token and (l.hash = b.hash or l.hash = any (b.presented::uuid[]))
        and l.expires_at > clock_timestamp()) is not true or b.bid = any (withheld);
  end if;
end
$function$;

-- Like adopt_leases(), for readers.
create or replace function holdfast.adopt_shares(
  seen pg_lsn,
  delivers boolean[],
  bids integer[],
  sizes integer[],
  namespaces text[],
  names text[],
  presented text[],
  tokens bigint[],
  hashes uuid[],
  lease_ids text[],
  session_ids text[],
  client_names text[],
  ttls double precision[],
  covers double precision[]
) returns table (bid integer, outcome text, token bigint)
language plpgsql volatile
set plan_cache_mode = force_generic_plan
set enable_seqscan = off
set enable_hashjoin = off
set enable_mergejoin = off
set jit = off
as $function$
#variable_conflict use_column
declare
  withheld constant integer[] := holdfast.withheld_adoptions(seen, delivers, bids);
  readers constant uuid := '00000000-0000-0000-0000-000000000000';
  now timestamptz;
begin
  perform set_config('synchronous_commit', 'on', true);

  perform from holdfast.leases l
    join (select distinct c.namespace, c.name from unnest(namespaces, names) c(namespace, name)) c
      on l.namespace = c.namespace and l.name = c.name
    order by l.namespace, l.name for update of l;
  now := clock_timestamp();
  return query
    with there as materialized (
      select b.*, count(*) over (partition by b.bid) as found
      from unnest(
          bids, sizes, namespaces, names, presented, tokens, hashes, covers, lease_ids, session_ids, client_names, ttls)
        b(bid, size, namespace, name, presented, token, hash, cover_ms, lease_id, session_id, client_name, ttl_ms)
      join holdfast.leases l on l.namespace = b.namespace and l.name = b.name
      join holdfast.shares s on s.hash = any (b.presented::uuid[])
      where l.hash = readers and l.expires_at > now and b.bid <> all (withheld)
        and (s.namespace = b.namespace and s.name = b.name and s.token = b.token and s.expires_at > now) is true
    ), adopted as (
      update holdfast.shares s set
        hash = t.hash, expires_at = greatest(s.expires_at, now + t.cover_ms * interval '1 ms'),
        lease_id = t.lease_id, session_id = t.session_id, client_name = t.client_name, ttl_ms = t.ttl_ms,
        granted_at = coalesce(s.granted_at, now)
      from there t
      where t.found = t.size and s.namespace = t.namespace and s.name = t.name and s.token = t.token
      returning t.bid
    )
    select distinct b.bid, case when a.bid is null then 'lost' else 'adopted' end, b.token
    from unnest(bids, tokens) b(bid, token) left join adopted a on a.bid = b.bid;
  -- Writes the row even if its expiry stays, so that release_shared cannot shorten it from an older snapshot.
  with latest as materialized (
    select c.namespace, c.name, holdfast.last_reader_expiry(c.namespace, c.name) as ends
    from (select distinct c.namespace, c.name from unnest(namespaces, names) c(namespace, name)) c
  )
  update holdfast.leases l set expires_at = greatest(l.expires_at, o.ends)
    from latest o
    where l.namespace = o.namespace and l.name = o.name and l.hash = readers and l.expires_at > now;
end
$function$;

-- For servers up to 0.8.0, which do not say what an adoption is for. Only a unary lock presents its new hash first, and
-- that adoption delivers the grant unless the lease is stored under that hash already.
create or replace function holdfast.adopt(
  bids integer[], sizes integer[], namespaces text[], names text[], presented text[], tokens bigint[], hashes uuid[],
  lease_ids text[], session_ids text[], client_names text[], ttls double precision[], covers double precision[]
) returns table (bid integer, outcome text, token bigint)
language plpgsql volatile
set plan_cache_mode = force_generic_plan
set enable_seqscan = off
set jit = off
as $function$
declare
  delivers constant boolean[] := array(
    select (b.presented::uuid[])[1] = b.hash and not exists (
      select from holdfast.leases l where l.namespace = b.namespace and l.name = b.name and l.hash = b.hash)
    from unnest(namespaces, names, presented, hashes) with ordinality b(namespace, name, presented, hash, place)
    order by b.place);
begin
  perform set_config('synchronous_commit', 'on', true);
  return query select * from holdfast.adopt_leases('0/0', delivers, bids, sizes, namespaces, names, presented, tokens,
    hashes, lease_ids, session_ids, client_names, ttls, covers);
end
$function$;

-- Like adopt(), for readers.
create or replace function holdfast.adopt_shared(
  bids integer[], sizes integer[], namespaces text[], names text[], presented text[], tokens bigint[], hashes uuid[],
  lease_ids text[], session_ids text[], client_names text[], ttls double precision[], covers double precision[]
) returns table (bid integer, outcome text, token bigint)
language plpgsql volatile
set plan_cache_mode = force_generic_plan
set enable_seqscan = off
set jit = off
as $function$
declare
  delivers constant boolean[] := array(
    select (b.presented::uuid[])[1] = b.hash and not exists (select from holdfast.shares s where s.hash = b.hash)
    from unnest(namespaces, names, presented, hashes) with ordinality b(namespace, name, presented, hash, place)
    order by b.place);
begin
  perform set_config('synchronous_commit', 'on', true);
  return query select * from holdfast.adopt_shares('0/0', delivers, bids, sizes, namespaces, names, presented, tokens,
    hashes, lease_ids, session_ids, client_names, ttls, covers);
end
$function$;
