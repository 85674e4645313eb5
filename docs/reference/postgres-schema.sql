-- The schema holdfast at version 22: its tables, views, functions and triggers.
-- Generated from server/sql by scripts/current-schema.mjs, for reading. To install it, run holdfast-server migrate.

create schema if not exists holdfast;
-- The functions are in alphabetical order, so some call later ones.
set check_function_bodies = off;

create table if not exists holdfast.commits (
  server text not null,
  lane integer not null,
  count bigint not null,
  written_at timestamptz not null,
  primary key (server, lane)
) with (fillfactor = 10);
comment on table holdfast.commits is
  'Counts the synchronous commits of servers with --postgres-lossless-failover. Every server tests commits in lane 0.';
alter table holdfast.commits add column if not exists set_back_at timestamptz;
comment on column holdfast.commits.set_back_at is 'When a call last found the clock set back, by the clock as it was.';

create table if not exists holdfast.floors (
  namespace text collate "C" primary key,
  token bigint not null
);
comment on table holdfast.floors is 'The greatest token of all rows of a namespace that were deleted after long disuse.';

create table if not exists holdfast.intents (
  namespace text collate "C" not null,
  key text collate "C" not null,
  fingerprint text not null,
  begun_at timestamptz not null,
  lease_id text not null,
  token numeric(20) not null,
  identity text not null,
  client_name text not null,
  finished_at timestamptz,
  outcome text,
  primary key (namespace, key)
);
comment on table holdfast.intents is 'What is done once, by key: begun, and with finished_at also ended.';
comment on column holdfast.intents.lease_id is 'The lease of the latest attempt, whose fencing token is token.';
comment on column holdfast.intents.outcome is 'What repetitions are told, as JSON.';
create index if not exists intents_unfinished on holdfast.intents (namespace, key) where finished_at is null;
create index if not exists intents_finished on holdfast.intents (finished_at) where finished_at is not null;

create table if not exists holdfast.leases (
  namespace text collate "C" not null,
  name text collate "C" not null,
  token bigint not null default 0,
  expires_at timestamptz not null default '-infinity',
  hash uuid,
  ttl_ms double precision,
  granted_at timestamptz,
  lease_id text,
  session_id text,
  client_name text,
  primary key (namespace, name)
) with (fillfactor = 45);
comment on table holdfast.leases is 'One row for each resource that was ever leased; taken while expires_at lies ahead.';
comment on column holdfast.leases.token is 'The greatest fencing token granted so far.';
comment on column holdfast.leases.hash is 'Of the secret that proves the lease; null when it was given back.';

create table if not exists holdfast.lock_keys (
  namespace text collate "C" not null,
  name text collate "C" not null,
  id integer not null generated always as identity unique,
  primary key (namespace, name)
);
comment on table holdfast.lock_keys is 'Numbers of names that were locked by advisory locks; never deleted.';

create table if not exists holdfast.migrations (
  version integer primary key,
  needs_server integer not null,
  applied_at timestamptz not null default now()
);

create table if not exists holdfast.promotion (
  id boolean primary key default true check (id),
  old_identity text not null,
  noticed_at timestamptz not null,
  witnesses text[] not null,
  confirmed text[] not null default '{}',
  ahead_ms double precision,
  ended boolean not null default false
);
comment on table holdfast.promotion is 'The last promotion, unless its pause must run to the end.';
comment on column holdfast.promotion.witnesses is 'The servers that were registered on the old primary.';
comment on column holdfast.promotion.confirmed is 'The servers that have found all their commits on the new primary.';
comment on column holdfast.promotion.ahead_ms is 'The most by which the new primary''s clock can be ahead of the old.';
alter table holdfast.promotion add column if not exists tokens_until timestamptz;
comment on column holdfast.promotion.tokens_until is 'The latest time that the old primary can have put into a token.';

create unlogged table if not exists holdfast.released_keys (
  id uuid primary key,
  until timestamptz not null
);
comment on table holdfast.released_keys is 'The ids of lock keys that were released recently. Emptied by a crash.';
create index if not exists released_keys_by_expiry on holdfast.released_keys (until);

create table if not exists holdfast.servers (
  id text primary key,
  longest_ms double precision not null,
  scope text,
  seen_at timestamptz not null
) with (fillfactor = 45);
comment on table holdfast.servers is 'Servers that may grant or extend leases, with their longest lease.';
comment on column holdfast.servers.scope is 'Null for servers up to 0.2.0, whose rows only lower_ceiling() removes.';
alter table holdfast.servers add column if not exists trusts_failover boolean not null default false;
comment on column holdfast.servers.trusts_failover is 'Whether the server has --postgres-trusted-failover.';

create table if not exists holdfast.shares (
  namespace text collate "C" not null,
  name text collate "C" not null,
  token bigint not null,
  hash uuid not null,
  expires_at timestamptz not null,
  primary key (namespace, name, token)
) with (fillfactor = 45);
comment on table holdfast.shares is 'Leases that share a resource, whose own row lasts as long as the longest of them.';
alter table holdfast.shares
  add column if not exists lease_id text,
  add column if not exists session_id text,
  add column if not exists client_name text,
  add column if not exists ttl_ms double precision,
  add column if not exists granted_at timestamptz;
create index if not exists shares_by_hash on holdfast.shares (hash);
create index if not exists shares_by_expiry on holdfast.shares ((array[namespace, name]), expires_at);

create table if not exists holdfast.state (
  id boolean primary key default true check (id),
  identity text not null,
  longest_ms double precision not null default 0,
  resumes_at timestamptz not null default '-infinity'
);
comment on column holdfast.state.identity is 'Which cluster, timeline, database and table the leases were written to.';
comment on column holdfast.state.longest_ms is 'The TTL ceiling: no lease that may remain lasts longer.';
comment on column holdfast.state.resumes_at is 'Nothing is granted before.';
alter table holdfast.state add column if not exists epoch bigint not null default 0;
comment on column holdfast.state.epoch is 'Raised by accept_restore(). A higher epoch outranks any timeline.';
alter table holdfast.state add column if not exists replaced_at timestamptz;
comment on column holdfast.state.replaced_at is 'When the identity last changed.';

create unlogged table if not exists holdfast.wants (
  namespace text collate "C" not null,
  name text collate "C" not null,
  server text not null,
  until timestamptz not null,
  primary key (namespace, name, server)
) with (fillfactor = 45);
comment on table holdfast.wants is 'Servers whose clients wait for what a client of another server holds. May get lost.';

create or replace view holdfast.locks as
  with leases as (
    select * from holdfast.leases where expires_at > clock_timestamp()
  ), locked as (
    select k.namespace, k.name, p.pid, (x'686f6c64'::bigint << 32) | k.id as lock_key
    from holdfast.lock_keys k
    join pg_locks p on p.classid = x'686f6c64'::int::oid and p.objid = k.id::oid
    where p.locktype = 'advisory' and p.objsubid = 1 and p.granted
      and p.database = (select oid from pg_database where datname = current_database())
  )
  select namespace, split_part(name, e'\x01', 1) as name, l.token, split_part(l.client_name, e'\n', 1) as client_name,
    l.lease_id, l.session_id, l.granted_at,
    clock_timestamp() - l.granted_at as held_for,
    l.expires_at - clock_timestamp() as expires_in,
    (select count(*) from holdfast.wants w
      where w.namespace = l.namespace and w.name = l.name and w.until > clock_timestamp()) as servers_waiting,
    k.pid, k.lock_key, nullif(split_part(l.client_name, e'\n', 2), '') as value,
    substring(name from e'\x01([0-9]+)$')::integer as slot
  from leases l full join locked k using (namespace, name)
  where strpos(name, e'\x01 ') = 0;
comment on view holdfast.locks is 'What is held: leases, and with a pid the session of PostgreSQL that has an advisory lock.';

-- For operators: makes this database the one to use, whatever servers have seen before. Returns when grants resume.
create or replace function holdfast.accept_restore() returns timestamptz language sql volatile as $function$
  insert into holdfast.state (identity) values ('restored') on conflict do nothing;
  update holdfast.state set
    identity = 'restored',
    epoch = greatest(epoch + 1, (extract(epoch from clock_timestamp()) * 1000)::bigint),
    resumes_at = greatest(resumes_at, holdfast.pause_end(longest_ms))
  returning resumes_at;
$function$;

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

create or replace function holdfast.acquire_together(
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
  own uuid[];
  claimed_namespaces text[];
  claimed_names text[];
  found record;
  now timestamptz;
  granted bigint;
begin
  perform set_config('synchronous_commit', 'on', true);

  hindrance := holdfast.hindrance(acquire_together.latest_ms, acquire_together.longest_ms, acquire_together.seen);
  if hindrance = 0 then

  insert into holdfast.leases (namespace, name)
    select c.namespace, c.name
    from unnest(namespaces, names) c(namespace, name)
    where not exists (select from holdfast.leases l where l.namespace = c.namespace and l.name = c.name)
    order by 1, 2
    on conflict do nothing;
    for n in 1..cardinality(sizes) loop
      own := earlier[n]::uuid[] || hashes[n];
      claimed_namespaces := namespaces[firsts[n]:firsts[n] + sizes[n] - 1];
      claimed_names := names[firsts[n]:firsts[n] + sizes[n] - 1];
      select count(*) as rows, array_agg(l.place) as places, bool_and(l.stands) as stand, min(l.last) as least,
          max(l.last) as last, (array_agg(l.hash))[1] as hash
        into found
        from (
          select l.ctid as place, l.hash, l.expires_at > clock_timestamp() as stands, case when l.token > 0 then l.token
        else coalesce((select f.token from holdfast.floors f where f.namespace = l.namespace), 0) end as last
          from unnest(claimed_namespaces, claimed_names) c(namespace, name)
          join holdfast.leases l on l.namespace = c.namespace and l.name = c.name
          where l.expires_at <= clock_timestamp() or l.hash = any (own)
          for update of l skip locked
        ) l;
      now := clock_timestamp();
      if found.rows < sizes[n] then
        return query
          select n::bigint, 'held', c.claim::integer, l.token, l.hash, l.lease_id, l.client_name,
            extract(epoch from now - l.granted_at)::double precision * 1000,
            extract(epoch from l.expires_at - now)::double precision * 1000
          from unnest(claimed_namespaces, claimed_names) with ordinality c(namespace, name, claim)
          join holdfast.leases l on l.namespace = c.namespace and l.name = c.name
          where l.expires_at > now and (l.hash = any (own)) is not true
          order by c.claim limit 1;
        if waits[n] then
          insert into holdfast.wants as w (namespace, name, server, until)
            select c.namespace, c.name, acquire_together.server, now + interval '1 s'
            from unnest(claimed_namespaces, claimed_names) c(namespace, name) order by 1, 2
            on conflict (namespace, name, server) do update set until = excluded.until
              where w.until < excluded.until - interval '0.5 s';
        end if;
      elsif found.stand and found.least = found.last then
        return query select n::bigint, 'mine', 1, found.last, found.hash, null, null,
          null::double precision, null::double precision;
      else
        granted := greatest(found.last + 1, (extract(epoch from now) * 1000000)::bigint);
        update holdfast.leases l set
          token = granted, expires_at = now + covers[n] * interval '1 ms',
          hash = hashes[n], ttl_ms = ttls[n], granted_at = now,
          lease_id = lease_ids[n], session_id = session_ids[n], client_name = client_names[n]
        from unnest(found.places) f(place)
        where l.ctid = f.place;
        delete from holdfast.wants w using unnest(claimed_namespaces, claimed_names) c(namespace, name)
          where w.namespace = c.namespace and w.name = c.name and w.server = acquire_together.server;
        return query select n::bigint, 'granted', 1, granted, hashes[n], null, null,
          null::double precision, null::double precision;
      end if;
    end loop;
  else
    entry := 0;
    outcome := case when hindrance is null then 'late' else 'paused' end;
    return next;
  end if;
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

create or replace function holdfast.begin_intents(
  keep_ms double precision, namespaces text[], keys text[], fingerprints text[], lease_ids text[], tokens numeric[], identities text[],
  client_names text[], take_overs boolean[]
) returns table (entry integer, state text, namespace text, key text, fingerprint text, begun_ms double precision, lease_id text, token numeric,
  identity text, client_name text, finished_ms double precision, outcome text) language plpgsql volatile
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

-- Servers with --postgres-lossless-failover call this after each heartbeat of a pause. It compares their counters, and
-- ends the pause once all servers have confirmed the promotion. old_clock_ms is the earliest time that the clock of
-- left_identity can show now. Returns no row if the server must send a heartbeat first.
create or replace function holdfast.confirm_promotion(
  server_id text, known_identity text, left_identity text, old_clock_ms double precision, objects boolean,
  lanes integer[], counts bigint[]
) returns table (missed boolean, left_ms double precision) language plpgsql volatile as $function$
declare
  offset_ms constant double precision := extract(epoch from clock_timestamp()) * 1000 - old_clock_ms;
  s holdfast.state;
  p holdfast.promotion;
begin
  perform set_config('synchronous_commit', 'on', true);
  select * into s from holdfast.state for update;
  if s.identity is distinct from known_identity or s.identity <> holdfast.identity() then
    return;
  end if;
  missed := exists (
    select from unnest(lanes, counts) k(lane, count)
    left join holdfast.commits c on c.server = server_id and c.lane = k.lane
    where coalesce(c.count, 0) < k.count);
  if missed or objects then
    delete from holdfast.promotion where not ended;
  end if;
  -- Servers may use the old primary for 3 s, as in pause_end(). By then they have also seen a second writable host.
  update holdfast.promotion set
    confirmed = array_remove(confirmed, server_id) || server_id,
    ahead_ms = case when old_identity = left_identity then greatest(ahead_ms, offset_ms, 0) else ahead_ms end
    where not ended and noticed_at + interval '3 s' <= clock_timestamp()
    returning * into p;
  if p.ahead_ms is not null and p.confirmed @> p.witnesses
    and p.confirmed @> array(select r.id from holdfast.servers r)
  then
    perform holdfast.lengthen_leases(p.ahead_ms, s.longest_ms);
    -- The leases that this clock has ended too soon were not lengthened, so the pause outlasts them.
    s.resumes_at := least(s.resumes_at, clock_timestamp() + p.ahead_ms * interval '1 ms');
    update holdfast.promotion set ended = true;
  end if;
  -- Writes the row even if nothing changed, so that no heartbeat can act on an older snapshot of the promotion.
  update holdfast.state t set resumes_at = s.resumes_at;
  left_ms := greatest(0, extract(epoch from s.resumes_at) - extract(epoch from clock_timestamp())) * 1000;
  return next;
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

-- Like count_commit(), and records in the same transaction if the clock has been set back. earliest_ms is the earliest
-- time that the clock of known_identity should show. set_back says that a heartbeat has already found an earlier one.
create or replace function holdfast.count_commit_at(
  server_id text, in_lane integer, acknowledged bigint, next bigint, known_identity text, earliest_ms double precision,
  set_back boolean
) returns void language plpgsql volatile as $function$
declare
  earliest constant timestamptz := to_timestamp(earliest_ms / 1000);
begin
  perform holdfast.count_commit(server_id, in_lane, acknowledged, next);
  if set_back or clock_timestamp() < earliest then
    -- A call can reach a new primary before the server has read that primary's clock.
    update holdfast.commits c set set_back_at = greatest(c.set_back_at, earliest, clock_timestamp())
      where c.server = server_id and c.lane = in_lane and known_identity = holdfast.identity();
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

create or replace function holdfast.find_intents(keep_ms double precision, namespaces text[], keys text[])
returns table (entry integer, state text, namespace text, key text, fingerprint text, begun_ms double precision, lease_id text, token numeric,
  identity text, client_name text, finished_ms double precision, outcome text) language sql volatile
set enable_seqscan = off
set enable_hashjoin = off
set enable_mergejoin = off
set jit = off
as $function$
  select a.entry::integer, 'found', r.*
  from unnest(namespaces, keys) with ordinality as a (namespace, key, entry)
  join holdfast.intents i on i.namespace = a.namespace and i.key = a.key
  cross join lateral holdfast.intent_row(i) r
  where i.finished_at is null or i.finished_at > clock_timestamp() - keep_ms * interval '1 ms'
$function$;

create or replace function holdfast.finish_intents(
  keep_ms double precision, namespaces text[], keys text[], lease_ids text[], tokens numeric[], identities text[], outcomes text[]
) returns table (entry integer, recorded boolean) language plpgsql volatile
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
        update holdfast.intents i set finished_at = clock_timestamp(), outcome = a.outcome
          where i.namespace = a.namespace and i.key = a.key;
      end if;
    end if;
    return next;
  end loop;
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

/* Deletes what has expired, the oldest first; returns how many. */
create or replace function holdfast.forget_intents(keep_ms double precision, most integer)
returns integer language sql volatile
set enable_seqscan = off
set enable_hashjoin = off
set enable_mergejoin = off
set jit = off
as $function$
  with deleted as (
    delete from holdfast.intents i using (
      select e.namespace, e.key from holdfast.intents e
      where e.finished_at <= clock_timestamp() - keep_ms * interval '1 ms'
      order by e.finished_at limit most for update skip locked
    ) as e where i.namespace = e.namespace and i.key = e.key returning 1
  )
  select count(*)::integer from deleted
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
  p holdfast.promotion;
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
    if s.identity <> current_identity then
      delete from holdfast.promotion;
      -- A pause that is already running has another cause, which no server can confirm away.
      if holdfast.is_promotion(s.identity, current_identity) and s.resumes_at < clock_timestamp() then
        insert into holdfast.promotion (old_identity, noticed_at, witnesses)
          values (s.identity, clock_timestamp(), array(select r.id from holdfast.servers r));
      end if;
    end if;
    select * into p from holdfast.promotion where old_identity = known_identity and server_id = any (witnesses);
    if stepped or (replaced and not found) then
      delete from holdfast.promotion;
    elsif server_id = any (p.confirmed) then
      -- This heartbeat was overtaken by the server's confirmation.
      replaced := false;
    end if;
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
      -- Counters outlast the registration: a server that was only cut off would miss them at the next failover.
      delete from holdfast.commits c where c.server in (
        select o.server from holdfast.commits o group by 1 having max(o.written_at) < clock_timestamp() - interval '1 day'
        except select r.id from holdfast.servers r);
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

-- Returns for how many milliseconds nothing may be granted, or null if the server must send a heartbeat first.
create or replace function holdfast.hindrance(latest_ms double precision, longest_ms double precision, seen pg_lsn)
returns double precision language plpgsql volatile as $function$
declare
  s holdfast.state;
  leases constant text := '/' || 'holdfast.leases'::regclass::oid;
begin
  select * into s from holdfast.state;
  if not found or extract(epoch from statement_timestamp()) * 1000 > hindrance.latest_ms
    or s.longest_ms < hindrance.longest_ms
  then
    return null;
  end if;
  -- identity() is slow, and a backend never changes its cluster, timeline or database: cache them in the session.
  if s.identity is distinct from current_setting('holdfast.place', true) || leases then
    if s.identity <> set_config('holdfast.place', substring(holdfast.identity() from '(.*)/'), false) || leases then
      return null;
    end if;
  end if;
  if not starts_with(s.identity, '-/') then
    if pg_current_wal_flush_lsn() < hindrance.seen then
      return null;
    end if;
  end if;
  return greatest(0, extract(epoch from s.resumes_at) - extract(epoch from clock_timestamp())) * 1000;
end
$function$;

-- Returns "cluster/timeline/database/table". Without the WAL functions it returns "-/start time/database/table", so
-- that every restart counts as a failover. Once that form is recorded all roles use it, or they would never agree.
create or replace function holdfast.identity() returns text language plpgsql volatile as $function$
declare
  objects constant text := '/' || (select oid from pg_database where datname = current_database())
    || '/' || 'holdfast.leases'::regclass::oid;
begin
  if not exists (select from holdfast.state s where starts_with(s.identity, '-/')) then
    begin
      perform pg_current_wal_flush_lsn();
      return (select system_identifier from pg_control_system())
        || '/' || left(pg_walfile_name(pg_current_wal_lsn()), 8) || objects;
    exception when others then
      null; -- Platforms refuse these functions with different error codes.
    end;
  end if;
  return '-/' || extract(epoch from pg_postmaster_start_time()) || objects;
end
$function$;

-- Inserts the records whose keys are free. Locks keys in the same order as the other intent functions.
create or replace function holdfast.import_intents(
  keep_ms double precision, namespaces text[], keys text[], fingerprints text[], begun double precision[],
  lease_ids text[], tokens numeric[], identities text[], client_names text[], finished double precision[],
  outcomes text[]
) returns table (
  entry integer, state text, namespace text, key text, fingerprint text, begun_ms double precision, lease_id text,
  token numeric, identity text, client_name text, finished_ms double precision, outcome text
) language plpgsql volatile
as $function$
#variable_conflict use_column
declare
  a record;
  known holdfast.intents;
begin
  perform set_config('synchronous_commit', 'on', true);
  for a in
    select * from unnest(
      namespaces, keys, fingerprints, begun, lease_ids, tokens, identities, client_names, finished, outcomes
    ) with ordinality as a (
      namespace, key, fingerprint, begun_ms, lease_id, token, identity, client_name, finished_ms, outcome, entry
    )
    order by a.namespace collate "C", a.key collate "C", a.entry
  loop
    loop
      state := 'existing';
      known := holdfast.intent_for_update(a.namespace, a.key, keep_ms);
      exit when known.key is not null;
      state := 'expired';
      exit when to_timestamp((a.finished_ms + keep_ms) / 1000) <= clock_timestamp();
      state := 'imported';
      insert into holdfast.intents
        values (a.namespace, a.key, a.fingerprint, to_timestamp(a.begun_ms / 1000), a.lease_id, a.token, a.identity,
          a.client_name, to_timestamp(a.finished_ms / 1000), nullif(a.outcome, ''))
        on conflict do nothing;
      exit when found;
    end loop;
    return query select a.entry::integer, state, r.* from holdfast.intent_row(known) r;
  end loop;
end
$function$;

/* The record of a key, locked; none where it has expired, which deletes it. */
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
  if known.finished_at <= clock_timestamp() - keep_ms * interval '1 ms' then
    delete from holdfast.intents i where i.namespace = known.namespace and i.key = known.key;
    known := null;
  end if;
  return known;
end
$function$;

create or replace function holdfast.intent_row(i holdfast.intents)
returns table (namespace text, key text, fingerprint text, begun_ms double precision, lease_id text, token numeric, identity text,
  client_name text, finished_ms double precision, outcome text)
language sql stable as $function$
  select i.namespace, i.key, i.fingerprint, extract(epoch from i.begun_at)::double precision * 1000, i.lease_id, i.token, i.identity,
    i.client_name, extract(epoch from i.finished_at)::double precision * 1000, i.outcome
$function$;

-- Whether two results of identity() name the same tables, the second on a later timeline.
create or replace function holdfast.is_promotion(before text, after text) returns boolean
language sql immutable as $function$
  select (b[1] <> '-' and b[1] = a[1] and b[2] < a[2] collate "C" and b[3:] = a[3:]) is true
  from string_to_array(before, '/') b, string_to_array(after, '/') a
$function$;

-- Leaves a promotion unrecorded, so that its pause stays whole, while a lease may last whose expiry came from a clock
-- that was set back. The new primary would end that lease too soon.
create or replace function holdfast.keep_whole_pause() returns trigger language plpgsql volatile as $function$
begin
  if exists (
    select from holdfast.commits c, holdfast.state s where c.set_back_at + s.longest_ms * interval '1 ms' > new.noticed_at
  ) then
    return null;
  end if;
  return new;
end
$function$;

-- Keeps the servers of the old primary registered until a heartbeat has recorded them as witnesses of the promotion.
-- Otherwise a server that stops could take the only evidence of a lost commit with it.
create or replace function holdfast.keep_witness() returns trigger language plpgsql volatile as $function$
begin
  if exists (select from holdfast.state s where holdfast.is_promotion(s.identity, holdfast.identity())) then
    return null;
  end if;
  return old;
end
$function$;

create or replace function holdfast.last_reader_expiry(of_namespace text, of_name text) returns timestamptz
language plpgsql stable
set enable_sort = off
as $function$
begin
  return (
    select s.expires_at from holdfast.shares s
    where array[s.namespace, s.name] = array[of_namespace, of_name]
    order by s.expires_at desc limit 1);
end
$function$;

-- Lengthens the unexpired leases, up to the ceiling, which no holder can outlast. An expired lease stays expired.
create or replace function holdfast.lengthen_leases(by_ms double precision, ceiling_ms double precision) returns void
language plpgsql volatile as $function$
declare
  more constant interval := by_ms * interval '1 ms';
  now timestamptz;
  latest timestamptz;
begin
  perform from holdfast.leases l where l.expires_at > clock_timestamp() order by l.namespace, l.name for update;
  now := clock_timestamp();
  latest := now + ceiling_ms * interval '1 ms';
  update holdfast.leases l set expires_at = least(l.expires_at + more, latest)
    where l.expires_at > now and l.expires_at < latest;
  update holdfast.shares s set expires_at = least(s.expires_at + more, latest)
    where s.expires_at > now and s.expires_at < latest;
end
$function$;

-- Of an outcome, a listing has only the kind and a command's exit code, because results can be large.
create or replace function holdfast.list_intents(
  keep_ms double precision, only_namespace text, key_prefix text, unfinished boolean, after_namespace text, after_key text, most integer
) returns table (entry integer, state text, namespace text, key text, fingerprint text, begun_ms double precision, lease_id text, token numeric,
  identity text, client_name text, finished_ms double precision, outcome text) language sql volatile
set enable_seqscan = off
set enable_hashjoin = off
set enable_mergejoin = off
set jit = off
as $function$
  select 1, 'found', r.namespace, r.key, r.fingerprint, r.begun_ms, r.lease_id, r.token, r.identity, r.client_name, r.finished_ms,
    json_strip_nulls(json_build_object('kind', holdfast.outcome_kind(r.outcome), 'message', '', 'json',
      '{"exitCode":' || substring(left(r.outcome, 64) from '"json":"[{] ?."exitCode.": ?([0-9]{1,3}) ?[,}]') || '}'))::text
  from holdfast.intents i
  cross join lateral holdfast.intent_row(i) r
  where (i.namespace, i.key) > (after_namespace, after_key)
    and (only_namespace = '' or i.namespace = only_namespace and i.key >= key_prefix)
    and starts_with(i.key, key_prefix)
    and (i.finished_at is null or not unfinished and i.finished_at > clock_timestamp() - keep_ms * interval '1 ms')
  order by i.namespace, i.key limit most
$function$;

create or replace function holdfast.lock_key(name text, namespace text default 'default') returns bigint
language plpgsql volatile
set enable_seqscan = off
as $function$
declare
  found integer;
begin
  select k.id into found from holdfast.lock_keys k where k.namespace = lock_key.namespace and k.name = lock_key.name;
  if found is null then
    insert into holdfast.lock_keys (namespace, name) values (lock_key.namespace, lock_key.name)
      on conflict on constraint lock_keys_pkey do nothing;
    select k.id into found from holdfast.lock_keys k where k.namespace = lock_key.namespace and k.name = lock_key.name;
  end if;
  return (x'686f6c64'::bigint << 32) | found;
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

-- The longest lease in this database. It can only keep the ceiling up: a promoted standby may lack rows.
create or replace function holdfast.longest_stored_ms() returns double precision language sql volatile as $function$
  select coalesce(max(greatest(ttl_ms, extract(epoch from expires_at - clock_timestamp()) * 1000)), 0)
  from holdfast.leases where expires_at > clock_timestamp()
$function$;

-- For operators: asserts that no stopped server left a lease longer than max_ttl, and shortens a pause to match.
-- Running servers and stored leases still count. Returns the new ceiling.
create or replace function holdfast.lower_ceiling(max_ttl interval) returns interval
language plpgsql volatile as $function$
declare
  ceiling_ms double precision;
begin
  if (max_ttl > interval '0') is not true then
    raise exception 'invalid TTL: pass the longest TTL that a client may still rely on, such as ''1 min''';
  end if;
  perform from holdfast.state for update;
  delete from holdfast.servers where seen_at < clock_timestamp() - interval '30 s';
  select greatest(extract(epoch from max_ttl) * 1000, max(longest_ms), holdfast.longest_stored_ms())
    into ceiling_ms from holdfast.servers;
  update holdfast.state
    set longest_ms = least(longest_ms, ceiling_ms), resumes_at = least(resumes_at, holdfast.pause_end(ceiling_ms))
    returning longest_ms into ceiling_ms;
  return ceiling_ms * interval '1 ms';
end
$function$;

create or replace function holdfast.note_replacement() returns trigger language plpgsql volatile as $function$
begin
  new.replaced_at := clock_timestamp();
  return new;
end
$function$;

-- PostgreSQL's JSON operators reject a document with an escaped zero byte, which an error message may contain.
-- The pattern cannot match inside a JSON string, where quotes are escaped.
create or replace function holdfast.outcome_kind(outcome text)
returns text language sql immutable as $function$
  select substring(outcome from '"kind":"(done|failed)"')
$function$;

-- When a failover pause that starts now ends. Servers may use the old primary for 3 s more: see primary-watch.ts.
create or replace function holdfast.pause_end(ceiling_ms double precision) returns timestamptz
language sql volatile as $function$
  select clock_timestamp() + interval '3 s' + ceiling_ms * interval '1 ms'
$function$;

-- The heartbeat of servers up to 0.2.0. They extend leases however long they were silent, so they stay registered.
create or replace function holdfast.pulse(longest_ms double precision, seen pg_lsn, stepped boolean)
returns table (clock_ms double precision, flushed pg_lsn, left_ms double precision)
language plpgsql volatile as $function$
begin
  return query select h.clock_ms, h.flushed, h.left_ms
    from holdfast.heartbeat('legacy ' || longest_ms, null, 0, longest_ms, seen, stepped, '', 0) h;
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

create or replace function holdfast.release(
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
  entries constant integer := cardinality(names);
  begun constant timestamptz := clock_timestamp();
  horizon constant integer := age(pg_snapshot_xmin(pg_current_snapshot())::xid);
  anybody_waits constant boolean := exists (select from holdfast.wants);
  answered integer;
  written integer;
begin
  perform set_config('synchronous_commit', 'off', true);

  return query
    update holdfast.leases l set
      expires_at = '-infinity', hash = null, lease_id = null, session_id = null, client_name = null
    from unnest(namespaces, names, hashes, tokens) with ordinality b(namespace, name, hashes, token, entry)
    where b.entry between 1 and 1000000 and l.namespace = coalesce(b.namespace, namespaces[1]) and l.name = b.name and l.hash = any (b.hashes::uuid[]) and (b.token is null or l.token = b.token)
      and l.expires_at > begun and age(l.xmax) > horizon
    returning b.entry, 'released', anybody_waits and exists (
        select from holdfast.wants w
        where w.namespace = l.namespace and w.name = l.name and w.server <> release.server and w.until > clock_timestamp());
  get diagnostics answered = row_count;
  if answered < entries or true = any (waits) then
    if cardinality(namespaces) < entries then namespaces := array_fill(namespaces[1], array[entries]); end if;
    if cardinality(waits) < entries then waits := array_fill(waits[1], array[entries]); end if;
  end if;
  if answered < entries then
    return query
      with locked as materialized (
        select b.entry, l.expires_at, l.ctid as place
        from unnest(namespaces, names, hashes, tokens) with ordinality b(namespace, name, hashes, token, entry)
        join holdfast.leases l on l.namespace = b.namespace and l.name = b.name
        where l.hash = any (b.hashes::uuid[]) and (b.token is null or l.token = b.token)
        for update of l skip locked
      ), now as materialized (select clock_timestamp() as time, count(*) from locked)
      update holdfast.leases l set
        expires_at = '-infinity', hash = null, lease_id = null, session_id = null, client_name = null
      from locked b, now
      where l.ctid = b.place
      returning b.entry, case when b.expires_at > now.time then 'released' else 'gone' end, exists (
        select from holdfast.wants w
        where w.namespace = l.namespace and w.name = l.name and w.server <> release.server and w.until > clock_timestamp());
    get diagnostics written = row_count;
    if answered + written < entries then
      return query
        select b.entry, 'gone', false
        from unnest(namespaces, names, hashes, tokens) with ordinality b(namespace, name, hashes, token, entry)
        left join holdfast.leases l on l.namespace = b.namespace and l.name = b.name
        where (l.hash = any (b.hashes::uuid[]) and (b.token is null or l.token = b.token)) is not true;
    end if;
  end if;
  if true = any (waits) then
    insert into holdfast.wants as w (namespace, name, server, until)
      select b.namespace, b.name, release.server, clock_timestamp() + interval '1 s'
      from unnest(namespaces, names, waits) b(namespace, name, waits) where b.waits order by 1, 2
      on conflict (namespace, name, server) do update set until = excluded.until;
  end if;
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

-- Always returns true, so that a statement can call it in its "where" clause, before it releases the leases.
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
    join holdfast.released_keys r on r.id = k.id
    where (r.until > clock_timestamp()) is true;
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

create or replace function holdfast.settle_intent(
  keep_ms double precision, in_namespace text, at_key text, by_lease text, by_token numeric, by_identity text, by_client text,
  new_outcome text
) returns table (entry integer, state text, namespace text, key text, fingerprint text, begun_ms double precision, lease_id text, token numeric,
  identity text, client_name text, finished_ms double precision, outcome text) language plpgsql volatile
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
  known := holdfast.intent_for_update(in_namespace, at_key, keep_ms);
  if known.key is null then
    return;
  end if;
  state := 'left';
  if known.finished_at is not null then
    if known.lease_id = by_lease and known.token = by_token then
      state := 'settled';
    end if;
  elsif known.token < by_token then
    state := 'settled';
    if new_outcome = '' then
      delete from holdfast.intents i where i.namespace = known.namespace and i.key = known.key;
    else
      update holdfast.intents i set lease_id = by_lease, token = by_token,
          identity = by_identity, client_name = by_client, finished_at = clock_timestamp(),
          outcome = new_outcome
        where i.namespace = known.namespace and i.key = known.key;
    end if;
  end if;
  return query select 1, state, r.* from holdfast.intent_row(known) r;
end
$function$;

-- A warning is PostgreSQL's only sign that a commit may not have reached a synchronous standby, so servers must get it.
create or replace function holdfast.show_warnings() returns trigger language plpgsql as $function$
begin
  perform set_config('client_min_messages', 'warning', true);
  return null;
end
$function$;

-- Like confirm_promotion(), for servers with --postgres-trusted-failover. It also ends the pause without the servers
-- that have not confirmed within 5 s, and restarts it for a lost commit. arrival_ms is the latest time that the clock
-- of left_identity can have shown when the server reached this primary.
create or replace function holdfast.trusting_confirmation(
  server_id text, known_identity text, left_identity text, old_clock_ms double precision, objects boolean,
  lanes integer[], counts bigint[], arrival_ms double precision
) returns table (missed boolean, left_ms double precision) language plpgsql volatile as $function$
declare
  -- Other servers may use the old primary for 3 s more, as in pause_end().
  last_token_at constant timestamptz := to_timestamp(arrival_ms / 1000) + interval '3 s';
  s holdfast.state;
  p holdfast.promotion;
begin
  select c.missed into missed
    from holdfast.confirm_promotion(server_id, known_identity, left_identity, old_clock_ms, objects, lanes, counts) c;
  if not found then
    return;
  end if;
  select * into s from holdfast.state;
  update holdfast.promotion set tokens_until = least(tokens_until, last_token_at)
    where not ended and old_identity = left_identity;
  select * into p from holdfast.promotion where not ended and noticed_at + interval '5 s' <= clock_timestamp();
  if missed then
    s.resumes_at := greatest(s.resumes_at, holdfast.pause_end(s.longest_ms), last_token_at);
  elsif p.ahead_ms is not null and p.tokens_until is not null
    and not exists (select from holdfast.servers r where not r.trusts_failover)
    -- A witness that has left without confirming may have lacked the option.
    and p.confirmed || array(select r.id from holdfast.servers r) @> p.witnesses
  then
    perform holdfast.lengthen_leases(p.ahead_ms, s.longest_ms);
    s.resumes_at := least(s.resumes_at, clock_timestamp() + p.ahead_ms * interval '1 ms');
    s.resumes_at := greatest(s.resumes_at, p.tokens_until);
    update holdfast.promotion set ended = true;
  end if;
  update holdfast.state t set resumes_at = s.resumes_at where t.resumes_at <> s.resumes_at;
  left_ms := greatest(0, extract(epoch from s.resumes_at) - extract(epoch from clock_timestamp())) * 1000;
  return next;
end
$function$;

-- The heartbeat of servers with --postgres-trusted-failover. A server that arrives after the pause has ended early does
-- not restart it here, because it calls trusting_confirmation() next.
create or replace function holdfast.trusting_heartbeat(
  server_id text, server_scope text, latest_ms double precision, server_longest_ms double precision, seen pg_lsn,
  stepped boolean, known_identity text, known_ceiling_ms double precision
) returns table (
  clock_ms double precision, flushed pg_lsn, left_ms double precision, ceiling_ms double precision, other_scopes text,
  current_identity text, current_epoch bigint, started numeric
) language plpgsql volatile as $function$
begin
  if holdfast.is_promotion(known_identity, holdfast.identity()) then
    perform from holdfast.state for update;
    if exists (select from holdfast.promotion, holdfast.state s where ended and s.identity = holdfast.identity()) then
      known_identity := '';
      seen := '0/0';
    end if;
  end if;
  return query select * from holdfast.heartbeat(
    server_id, server_scope, latest_ms, server_longest_ms, seen, stepped, known_identity, known_ceiling_ms);
  update holdfast.servers r set trusts_failover = true where r.id = server_id and not r.trusts_failover;
end
$function$;

-- Like lock_key(), but returns null while another transaction is registering the name.
create or replace function holdfast.try_lock_key(name text, namespace text) returns bigint
language plpgsql volatile
set lock_timeout = '2ms'
as $function$
begin
  return holdfast.lock_key(name, namespace);
exception when lock_not_available then
  return null;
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

create or replace trigger show_warnings before insert or update or delete on holdfast.intents
  when (current_setting('client_min_messages') = 'error') execute function holdfast.show_warnings();

create or replace trigger show_warnings before update on holdfast.leases
  when (current_setting('client_min_messages') = 'error') execute function holdfast.show_warnings();

create or replace trigger keep_whole_pause before insert on holdfast.promotion
  for each row execute function holdfast.keep_whole_pause();

create or replace trigger keep_witness before delete on holdfast.servers
  for each row execute function holdfast.keep_witness();

create or replace trigger note_replacement before update on holdfast.state
  for each row when (old.identity <> new.identity) execute function holdfast.note_replacement();
