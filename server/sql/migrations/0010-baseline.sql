-- needs-server: 1
-- The tables of release 0.2.0. It also upgrades versions 1 to 9.
set local client_min_messages = warning;
-- Even "create schema if not exists" needs the CREATE privilege on the database, which a schema's owner may lack.
do $do$
begin
  if not exists (select from pg_namespace where nspname = 'holdfast') then
    create schema holdfast;
  end if;
end
$do$;

create table if not exists holdfast.migrations (
  version integer primary key,
  needs_server integer not null,
  applied_at timestamptz not null default now()
);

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

comment on column holdfast.leases.token is 'The greatest fencing token granted so far.';
comment on column holdfast.leases.hash is 'Of the secret that proves the lease; null when it was given back.';

create table if not exists holdfast.floors (
  namespace text collate "C" primary key,
  token bigint not null
);

comment on table holdfast.floors is
  'The greatest token of all rows of a namespace that were deleted after long disuse.';

create unlogged table if not exists holdfast.wants (
  namespace text collate "C" not null,
  name text collate "C" not null,
  server text not null,
  until timestamptz not null,
  primary key (namespace, name, server)
) with (fillfactor = 45);

comment on table holdfast.wants is
  'Servers whose clients wait for what a client of another server holds. May get lost.';

create table if not exists holdfast.state (
  id boolean primary key default true check (id),
  identity text not null,
  longest_ms double precision not null default 0,
  resumes_at timestamptz not null default '-infinity'
);

comment on column holdfast.state.identity is 'Which cluster, timeline, database and table the leases were written to.';
comment on column holdfast.state.longest_ms is 'The longest that a lease of any server stands.';
comment on column holdfast.state.resumes_at is 'Nothing is granted before.';

create table if not exists holdfast.shares (
  namespace text collate "C" not null,
  name text collate "C" not null,
  token bigint not null,
  hash uuid not null,
  expires_at timestamptz not null,
  primary key (namespace, name, token)
) with (fillfactor = 45);

comment on table holdfast.shares is 'Leases that share a resource, whose own row lasts as long as the longest of them.';

create table if not exists holdfast.lock_keys (
  namespace text collate "C" not null,
  name text collate "C" not null,
  id integer not null generated always as identity unique,
  primary key (namespace, name)
);

comment on table holdfast.lock_keys is 'Numbers of names that were locked by advisory locks; never deleted.';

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

-- after the functions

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

comment on view holdfast.locks is
  'What is held: leases, and with a pid the session of PostgreSQL that has an advisory lock.';
