-- needs-server: 1
-- Makes results independent of the database's and the role's defaults, also for servers of earlier releases.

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

  perform from holdfast.leases l
    join (select distinct c.namespace, c.name from unnest(namespaces, names) c(namespace, name)) c
      on l.namespace = c.namespace and l.name = c.name
    order by l.namespace, l.name for update of l;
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

create or replace function holdfast.adopt_shared(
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
      where l.hash = readers and l.expires_at > now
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

-- Every server calls this once a second. It pauses grants if the database may have lost leases, registers the server
-- and maintains the ceiling. seen, known_identity and known_ceiling_ms come from the server's previous heartbeat.
create or replace function holdfast.heartbeat(
  server_id text, server_scope text, latest_ms double precision, server_longest_ms double precision, seen pg_lsn,
  stepped boolean, known_identity text, known_ceiling_ms double precision
) returns table (
  clock_ms double precision, flushed pg_lsn, left_ms double precision, ceiling_ms double precision, other_scopes text,
  current_identity text, current_epoch bigint, started numeric
) language plpgsql volatile as $function$
declare
  s holdfast.state;
  replaced boolean;
  renewed_at timestamptz;
  needed_ms double precision;
  urgent boolean;
begin
  -- A lower setting would round the clock, the pause and the ceiling in the result.
  perform set_config('extra_float_digits', '1', true);
  current_identity := holdfast.identity();
  if not starts_with(current_identity, '-/') then
    flushed := pg_current_wal_flush_lsn();
  end if;
  replaced := known_identity not in ('', current_identity) or (flushed < seen) is true;
  select * into s from holdfast.state;
  select r.seen_at into renewed_at from holdfast.servers r where r.id = server_id;
  urgent := replaced or stepped or s.identity is distinct from current_identity or s.longest_ms < server_longest_ms
    or renewed_at is null or renewed_at < clock_timestamp() - interval '30 s';

  if urgent or renewed_at < clock_timestamp() - interval '10 s' then
    -- A routine renewal may be lost in a crash, and need not wait for a standby.
    perform set_config('synchronous_commit', case when urgent then 'on' else 'off' end, true);
    insert into holdfast.state (identity) values ('partial copy') on conflict do nothing;
    select * into s from holdfast.state for update;
    insert into holdfast.servers (id, longest_ms, scope, seen_at)
      values (server_id, server_longest_ms, server_scope, clock_timestamp())
      on conflict (id) do update
        set longest_ms = excluded.longest_ms, scope = excluded.scope, seen_at = excluded.seen_at;
    s.longest_ms := greatest(s.longest_ms, server_longest_ms);

    if replaced or s.identity <> current_identity then
      s.longest_ms := greatest(s.longest_ms, known_ceiling_ms);
      s.resumes_at := greatest(s.resumes_at, holdfast.pause_end(s.longest_ms));
    elsif stepped then
      s.resumes_at := greatest(s.resumes_at, clock_timestamp() + s.longest_ms * interval '1 ms');
    elsif s.resumes_at < clock_timestamp() and extract(epoch from statement_timestamp()) * 1000 <= latest_ms then
      -- Outside a pause the rows are complete, and a server that was silent for this long has stopped: see
      -- database-heartbeat.ts.
      delete from holdfast.servers r where r.scope is not null and r.seen_at < clock_timestamp() - interval '5 min';
      select max(r.longest_ms) into needed_ms from holdfast.servers r;
      if needed_ms < s.longest_ms then
        if holdfast.longest_stored_ms() <= needed_ms then
          s.longest_ms := needed_ms;
        end if;
      end if;
    end if;
    -- Writes the row even if nothing changed, so that no snapshot without this server can lower the ceiling.
    update holdfast.state t set identity = current_identity, longest_ms = s.longest_ms, resumes_at = s.resumes_at;
  end if;

  select string_agg(distinct r.scope, ', ') into other_scopes from holdfast.servers r
    where r.scope <> server_scope and r.seen_at > clock_timestamp() - interval '30 s';
  clock_ms := extract(epoch from clock_timestamp()) * 1000;
  left_ms := greatest(0, extract(epoch from s.resumes_at) * 1000 - clock_ms);
  ceiling_ms := s.longest_ms;
  current_epoch := s.epoch;
  started := extract(epoch from pg_postmaster_start_time());
  return next;
end
$function$;

-- Deletes the long-unused rows among the next "most". Returns the last key that it read, or no row at the table's end.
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
    delete from holdfast.shares s where s.expires_at < clock_timestamp() - interval '1 min';
  end if;
  return query
    with looked_at as materialized (
      select l.namespace, l.name, l.ctid as place from holdfast.leases l
      where (l.namespace, l.name) > (after_namespace, after_name) order by l.namespace, l.name limit most
    ), idle as materialized (
      select l.namespace, l.token, l.ctid as place from looked_at a join holdfast.leases l on l.ctid = a.place
      where l.expires_at <= clock_timestamp()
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

-- A warning is PostgreSQL's only sign that a commit may not have reached a synchronous standby, so servers must get it.
create or replace function holdfast.show_warnings() returns trigger language plpgsql as $function$
begin
  perform set_config('client_min_messages', 'warning', true);
  return null;
end
$function$;

create or replace trigger show_warnings before insert or update or delete on holdfast.intents
  when (current_setting('client_min_messages') = 'error') execute function holdfast.show_warnings();
create or replace trigger show_warnings before update on holdfast.leases
  when (current_setting('client_min_messages') = 'error') execute function holdfast.show_warnings();
