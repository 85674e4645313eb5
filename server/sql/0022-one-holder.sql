-- needs-server: 1
-- Makes every function follow the rules in README.md. The argument is in docs/internals/postgres.md.

alter table holdfast.state add column if not exists replaced_at timestamptz;
comment on column holdfast.state.replaced_at is 'When the identity last changed.';

create or replace function holdfast.note_replacement() returns trigger language plpgsql volatile as $function$
begin
  new.replaced_at := clock_timestamp();
  return new;
end
$function$;

create or replace trigger note_replacement before update on holdfast.state
  for each row when (old.identity <> new.identity) execute function holdfast.note_replacement();

-- The trigger must also fire for a role whose session_replication_role is replica.
do $do$ begin alter table holdfast.state enable always trigger note_replacement; end $do$;

-- Fails an extension or adoption while servers may still grant on the old primary: until 3 s after a heartbeat has
-- found this one, as in pause_end(). It raises an error, because servers would take any other answer for a lost lease.
create or replace function holdfast.require_sole_primary() returns void language plpgsql volatile as $function$
declare
  pause_ms double precision;
begin
  if current_setting('holdfast.lossless', true) = 'on' then
    return;
  end if;
  pause_ms := holdfast.hindrance('infinity', 0, '0/0');
  -- The range has two ends, so that a clock that is set back cannot prolong the wait without limit.
  if pause_ms is null or pause_ms > 0 and exists (
    select from holdfast.state s
    where clock_timestamp() between s.replaced_at - interval '3 s' and s.replaced_at + interval '3 s'
  ) then
    raise exception 'database failover: no lease is extended while the old primary may still be in use';
  end if;
end
$function$;

-- Fails the calling statement, and so undoes its writes, if the clock has passed the deadline. Otherwise returns true.
create or replace function holdfast.require_in_time(deadline_ms double precision) returns boolean
language plpgsql volatile as $function$
begin
  if date_part('epoch', clock_timestamp()) * 1000 > deadline_ms then
    raise exception 'database too slow: the call ran after its deadline; check its load and clock';
  end if;
  return true;
end
$function$;

-- Counts the commit of the calling transaction. A row that lacks an acknowledged commit stays behind for good. It is
-- written all the same, because only a transaction that writes waits for the standby.
create or replace function holdfast.count_commit(server_id text, in_lane integer, acknowledged bigint, next bigint)
returns void language plpgsql volatile as $function$
begin
  perform set_config('synchronous_commit', 'on', true), set_config('client_min_messages', 'warning', true);
  -- Only servers with --postgres-lossless-failover count the commits that change leases.
  perform set_config('holdfast.lossless', 'on', true);
  insert into holdfast.commits as c (server, lane, count, written_at)
    values (server_id, in_lane, case when acknowledged = 0 then next else 0 end, clock_timestamp())
    on conflict (server, lane) do update set
      count = case when c.count >= acknowledged then greatest(c.count, next) else c.count end,
      written_at = excluded.written_at;
end
$function$;

-- Locks the rows of the names. Returns the names, with null for each that had no row: such a row can appear at any
-- moment, and the caller's later statements must not act on it.
create or replace function holdfast.lock_names(namespaces text[], names text[]) returns text[]
language plpgsql volatile
set plan_cache_mode = force_generic_plan
set enable_seqscan = off
set enable_hashjoin = off
set enable_mergejoin = off
set jit = off
as $function$
declare
  locked constant text[] := array(
    select array[l.namespace, l.name]::text from holdfast.leases l
    join (select distinct c.namespace, c.name from unnest(namespaces, names) c(namespace, name)) c
      on l.namespace = c.namespace and l.name = c.name
    order by l.namespace, l.name for update of l);
begin
  return array(
    select case when array[c.namespace, c.name]::text = any (locked) then c.name end
    from unnest(namespaces, names) with ordinality c(namespace, name, place) order by c.place);
end
$function$;

create or replace function holdfast.acquire_shared(
  server text,
  latest_ms double precision,
  longest_ms double precision,
  seen pg_lsn,
  firsts integer[],
  sizes integer[],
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
  readers constant uuid := '00000000-0000-0000-0000-000000000000';
  hindrance double precision;
  own uuid[];
  c_namespaces text[];
  c_names text[];
  locked text[];
  other record;
  mine record;
  now timestamptz;
  granted bigint;
begin
  perform set_config('synchronous_commit', 'on', true);

  hindrance := holdfast.hindrance(acquire_shared.latest_ms, acquire_shared.longest_ms, acquire_shared.seen);
  if hindrance = 0 then
    insert into holdfast.leases (namespace, name)
      select c.namespace, c.name
      from unnest(namespaces, names) c(namespace, name)
      where not exists (select from holdfast.leases l where l.namespace = c.namespace and l.name = c.name)
      order by 1, 2
      on conflict do nothing;
    -- A writer's row stays unlocked, so that its extension never waits. It counts as held for the whole call, and so
    -- does a row that a purge has just deleted.
    locked := array(
      select array[l.namespace, l.name]::text from holdfast.leases l
      join (select distinct c.namespace, c.name from unnest(namespaces, names) c(namespace, name)) c
        on l.namespace = c.namespace and l.name = c.name
      where l.hash = readers or l.expires_at <= clock_timestamp()
      order by l.namespace, l.name for update of l);
    now := clock_timestamp();
    for n in 1..cardinality(sizes) loop
      own := earlier[n]::uuid[] || hashes[n];
      c_namespaces := namespaces[firsts[n]:firsts[n] + sizes[n] - 1];
      c_names := names[firsts[n]:firsts[n] + sizes[n] - 1];
      select c.claim, l.* into other
        from unnest(c_namespaces, c_names) with ordinality c(namespace, name, claim)
        left join holdfast.leases l on l.namespace = c.namespace and l.name = c.name
        where (l.expires_at > now and l.hash is distinct from readers)
          or array[c.namespace, c.name]::text <> all (locked)
        order by c.claim limit 1;
      if found then
        return query select n::bigint, 'held', other.claim::integer, other.token, other.hash, other.lease_id,
          other.client_name, extract(epoch from now - other.granted_at)::double precision * 1000,
          extract(epoch from greatest(other.expires_at, now) - now)::double precision * 1000;
        if waits[n] then
          insert into holdfast.wants as w (namespace, name, server, until)
            select c.namespace, c.name, acquire_shared.server, now + interval '1 s'
            from unnest(c_namespaces, c_names) c(namespace, name) order by 1, 2
            on conflict (namespace, name, server) do update set until = excluded.until
              where w.until < excluded.until - interval '0.5 s';
        end if;
        continue;
      end if;
      select s.token, s.hash into mine
        from holdfast.shares s
        where s.hash = any (own) and (s.expires_at > now and exists (
          select from unnest(c_namespaces, c_names) c(namespace, name)
          join holdfast.leases l on l.namespace = c.namespace and l.name = c.name
          where c.namespace = s.namespace and c.name = s.name and l.hash = readers and l.expires_at > now)) is true
        group by s.token, s.hash having count(*) = sizes[n] limit 1;
      if found then
        return query select n::bigint, 'mine', 1, mine.token, mine.hash, null, null,
          null::double precision, null::double precision;
        continue;
      end if;
      -- Removes expired readers, or all readers if the row no longer represents them.
      for c in 1..sizes[n] loop
        delete from holdfast.shares s
          where array[s.namespace, s.name] = array[c_namespaces[c], c_names[c]] and s.expires_at <= (
            select case when l.hash = readers and l.expires_at > now then now else 'infinity' end
            from holdfast.leases l where l.namespace = c_namespaces[c] and l.name = c_names[c]);
      end loop;
      select greatest(
          max(case when l.token > 0 then l.token
            else coalesce((select f.token from holdfast.floors f where f.namespace = l.namespace), 0) end) + 1,
          (extract(epoch from now) * 1000000)::bigint)
        into granted
        from unnest(c_namespaces, c_names) c(namespace, name)
        join holdfast.leases l on l.namespace = c.namespace and l.name = c.name;
      insert into holdfast.shares
          (namespace, name, token, hash, expires_at, lease_id, session_id, client_name, ttl_ms, granted_at)
        select c.namespace, c.name, granted, hashes[n], now + covers[n] * interval '1 ms',
          lease_ids[n], session_ids[n], client_names[n], ttls[n], now
        from unnest(c_namespaces, c_names) c(namespace, name);
      update holdfast.leases l set
        token = granted, hash = readers, ttl_ms = ttls[n], granted_at = now,
        expires_at = greatest(
          case when l.hash = readers and l.expires_at > now then l.expires_at end,
          now + covers[n] * interval '1 ms'),
        lease_id = lease_ids[n], session_id = session_ids[n], client_name = client_names[n]
      from unnest(c_namespaces, c_names) c(namespace, name)
      where l.namespace = c.namespace and l.name = c.name;
      delete from holdfast.wants w using unnest(c_namespaces, c_names) c(namespace, name)
        where w.namespace = c.namespace and w.name = c.name and w.server = acquire_shared.server;
      return query select n::bigint, 'granted', 1, granted, hashes[n], null, null,
        null::double precision, null::double precision;
    end loop;
  else
    entry := 0;
    outcome := case when hindrance is null then 'late' else 'paused' end;
    return next;
  end if;
end
$function$;

create or replace function holdfast.extend(
  namespaces text[],
  names text[],
  hashes uuid[],
  tokens bigint[],
  covers double precision[]
) returns table (entry bigint, outcome text)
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
  answered integer;
  written integer;
begin
  perform set_config('synchronous_commit', 'on', true);
  perform holdfast.require_sole_primary();

  return query
    update holdfast.leases l set expires_at = greatest(l.expires_at, begun + coalesce(b.cover_ms, covers[1]) * interval '1 ms')
    from unnest(namespaces, names, hashes, tokens, covers) with ordinality
      b(namespace, name, hash, token, cover_ms, entry)
    where b.entry between 1 and 1000000 and l.namespace = coalesce(b.namespace, namespaces[1]) and l.name = b.name
      and l.hash = b.hash and l.token = b.token and l.expires_at > begun and age(l.xmax) > horizon
    returning b.entry, 'renewed';
  get diagnostics answered = row_count;
  if answered < entries then
    if cardinality(namespaces) < entries then namespaces := array_fill(namespaces[1], array[entries]); end if;
    if cardinality(covers) < entries then covers := array_fill(covers[1], array[entries]); end if;
    return query
      with locked as materialized (
        select b.entry, b.cover_ms, l.ctid as place
        from unnest(namespaces, names, hashes, tokens, covers) with ordinality
          b(namespace, name, hash, token, cover_ms, entry)
        join holdfast.leases l on l.namespace = b.namespace and l.name = b.name
        where l.hash = b.hash and l.token = b.token and l.xmin <> pg_current_xact_id()::xid
        for update of l skip locked
      ), now as materialized (select clock_timestamp() as time, count(*) from locked)
      update holdfast.leases l set expires_at = greatest(l.expires_at, now.time + b.cover_ms * interval '1 ms')
      from locked b, now
      where l.ctid = b.place and l.expires_at > now.time
      returning b.entry, 'renewed';
    get diagnostics written = row_count;
    if answered + written < entries then
      return query
        select b.entry, 'lost'
        from unnest(namespaces, names, hashes, tokens) with ordinality b(namespace, name, hash, token, entry)
        left join holdfast.leases l on l.namespace = b.namespace and l.name = b.name
        where (l.hash = b.hash and l.token = b.token and l.expires_at > clock_timestamp()) is not true;
    end if;
  end if;
end
$function$;

create or replace function holdfast.extend_shared(
  namespaces text[],
  names text[],
  hashes uuid[],
  tokens bigint[],
  covers double precision[]
) returns table (entry bigint, outcome text)
language plpgsql volatile
set plan_cache_mode = force_generic_plan
set enable_seqscan = off
set enable_hashjoin = off
set enable_mergejoin = off
set jit = off
as $function$
#variable_conflict use_column
declare
  readers constant uuid := '00000000-0000-0000-0000-000000000000';
  now timestamptz;
begin
  perform set_config('synchronous_commit', 'on', true);
  perform holdfast.require_sole_primary();

  names := holdfast.lock_names(namespaces, names);
  now := clock_timestamp();
  return query
    with extended as (
      update holdfast.shares s set expires_at = greatest(s.expires_at, now + b.cover_ms * interval '1 ms')
      from unnest(namespaces, names, hashes, tokens, covers) with ordinality
        b(namespace, name, hash, token, cover_ms, entry)
      join holdfast.leases l on l.namespace = b.namespace and l.name = b.name
      where s.hash = b.hash and l.hash = readers and l.expires_at > now
        and (s.namespace = b.namespace and s.name = b.name and s.token = b.token and s.expires_at > now) is true
      returning b.entry
    )
    select b.entry, case when x.entry is null then 'lost' else 'renewed' end
    from unnest(names) with ordinality b(name, entry) left join extended x on x.entry = b.entry;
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
  places tid[];
  now timestamptz;
  written integer;
begin
  perform set_config('synchronous_commit', 'on', true);
  perform holdfast.require_sole_primary();

  -- Locking takes a statement of its own. One that also updated would miss a row that had changed since its snapshot,
  -- and adopt only a part of the lease.
  places := array(
    select (
      select l.ctid from holdfast.leases l
      where l.namespace = b.namespace and l.name = b.name and b.bid <> all (withheld)
        and l.token = b.token and l.hash = any (b.presented::uuid[]) and l.expires_at > clock_timestamp()
      for update skip locked)
    from unnest(bids, namespaces, names, presented, tokens) with ordinality
      b(bid, namespace, name, presented, token, entry)
    order by b.entry);
  now := clock_timestamp();
  return query
    with counted as materialized (
      select b.*, count(b.place) over (partition by b.bid) as found
      from unnest(bids, sizes, places, hashes, lease_ids, session_ids, client_names, ttls, covers)
        b(bid, size, place, hash, lease_id, session_id, client_name, ttl_ms, cover_ms)
    )
    update holdfast.leases l set
      expires_at = greatest(l.expires_at, now + b.cover_ms * interval '1 ms'),
      hash = b.hash, ttl_ms = b.ttl_ms,
      lease_id = b.lease_id, session_id = b.session_id, client_name = b.client_name
    from counted b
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
  perform holdfast.require_sole_primary();

  names := holdfast.lock_names(namespaces, names);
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

create or replace function holdfast.release_shared(
  server text,
  namespaces text[],
  names text[],
  hashes text[],
  tokens bigint[],
  waits boolean[]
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
  readers constant uuid := '00000000-0000-0000-0000-000000000000';
  now timestamptz;
begin
  perform set_config('synchronous_commit', 'on', true);

  names := holdfast.lock_names(namespaces, names);
  now := clock_timestamp();
  return query
    with released as (
      delete from holdfast.shares s
      using unnest(namespaces, names, hashes, tokens) with ordinality b(namespace, name, hashes, token, entry)
      where s.hash = any (b.hashes::uuid[])
        and (s.namespace = b.namespace and s.name = b.name and (b.token is null or s.token = b.token)) is true
      returning b.entry, s.expires_at > now as stood
    )
    select b.entry, case when r.stood then 'released' else 'gone' end, coalesce(r.stood, false) and exists (
        select from holdfast.wants w where w.namespace = b.namespace and w.name = b.name
          and w.server <> release_shared.server and w.until > now)
    from unnest(namespaces, names) with ordinality b(namespace, name, entry) left join released r on r.entry = b.entry;
  with left_over as materialized (
    select c.namespace, c.name, nullif(greatest(holdfast.last_reader_expiry(c.namespace, c.name), now), now) as ends
    from (select distinct c.namespace, c.name from unnest(namespaces, names) c(namespace, name)) c
  )
  update holdfast.leases l set
    expires_at = coalesce(o.ends, '-infinity'),
    hash = case when o.ends is not null then l.hash end,
    lease_id = case when o.ends is not null then l.lease_id end,
    session_id = case when o.ends is not null then l.session_id end,
    client_name = case when o.ends is not null then l.client_name end
    from left_over o where l.namespace = o.namespace and l.name = o.name and l.hash = readers and l.expires_at > now;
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
    -- A row that the next holder has already is lost too: it may expire too soon, or an undo may be on its way.
    return query
      select b.entry, 'lost', l.token, true, false
      from unnest(namespaces, names, from_hashes, from_tokens, hashes) with ordinality
        b(namespace, name, from_hash, from_token, hash, entry)
      left join holdfast.leases l on l.namespace = b.namespace and l.name = b.name
      where (l.hash = b.from_hash and l.token = b.from_token) is not true
        and (hindrance = 0 or l.hash is distinct from b.hash);
  end if;
end
$function$;

-- Ends a lease if longest_ms is 0. Otherwise only shortens it to the TTL ceiling: its holder may rely on it for that
-- long, whatever the caller's own limit is and however the clock has moved.
create or replace function holdfast.forget(
  namespaces text[],
  names text[],
  longest_ms double precision
) returns table (forgotten boolean, left_ms double precision)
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
  now timestamptz;
  ends timestamptz;
begin
  perform set_config('synchronous_commit', 'on', true);

  select l.expires_at into ends from holdfast.leases l
    where l.namespace = namespaces[entries] and l.name = names[entries] for update;
  now := clock_timestamp();
  if ends > now and longest_ms = 0 then
    update holdfast.leases l set
      expires_at = '-infinity', hash = null, lease_id = null, session_id = null, client_name = null
      where l.namespace = namespaces[entries] and l.name = names[entries];
    return query select true, 0::double precision;
  elsif ends > now then
    ends := least(ends, now + (select s.longest_ms from holdfast.state s) * interval '1 ms');
    update holdfast.leases l set expires_at = ends where l.namespace = namespaces[entries] and l.name = names[entries];
    update holdfast.shares s set expires_at = ends
      where s.namespace = namespaces[entries] and s.name = names[entries] and s.expires_at > ends;
    return query select false, extract(epoch from ends - now)::double precision * 1000;
  end if;
end
$function$;

-- Keeps every server from extending a revoked lease, by zeroing the start of its hash: no secret has such a hash. On a
-- read lock, seals the readers whose tokens are in the range. Returns whether there was such a lease.
create or replace function holdfast.seal(of_namespace text, of_name text, newest bigint, oldest bigint) returns boolean
language plpgsql volatile
set plan_cache_mode = force_generic_plan
set enable_seqscan = off
set enable_hashjoin = off
set enable_mergejoin = off
set jit = off
as $function$
declare
  last_token bigint;
begin
  perform set_config('synchronous_commit', 'on', true);

  -- The hash that marks a read lock is all zeros, so it stays.
  update holdfast.leases l set hash = ('00000000' || substr(l.hash::text, 9))::uuid
    where l.namespace = of_namespace and l.name = of_name and l.expires_at > clock_timestamp()
      and (l.token = newest or l.hash = '00000000-0000-0000-0000-000000000000')
    returning l.token into last_token;
  if not found then
    return false;
  end if;
  update holdfast.shares s set hash = ('00000000' || substr(s.hash::text, 9))::uuid
    where s.namespace = of_namespace and s.name = of_name and s.token between oldest and newest;
  return found or last_token = newest;
end
$function$;

-- Returns why a grant could not use its tables now, or null. Servers call it every second as a health check, so it
-- neither waits for a lock nor keeps one.
create or replace function holdfast.grant_obstacle() returns text
language plpgsql volatile
as $function$
declare
  needed text;
begin
  foreach needed in array array['leases', 'shares', 'wants'] loop
    execute format('lock table holdfast.%I in row exclusive mode nowait', needed);
  end loop;
  foreach needed in array array['floors', 'state', 'released_keys', 'lock_keys'] loop
    execute format('lock table holdfast.%I in access share mode nowait', needed);
  end loop;
  -- A statement needs its privileges even if it matches no row.
  insert into holdfast.leases select * from holdfast.leases where false;
  update holdfast.leases set token = token where false;
  -- Only a rollback frees the locks before the caller's commit, which may wait for a standby.
  raise exception 'no obstacle';
exception
  when raise_exception then
    return null;
  when lock_not_available then
    return format('another session has locked the table holdfast.%s', needed);
  when insufficient_privilege or undefined_table then
    return sqlerrm;
end
$function$;
