-- needs-server: 1
-- Lets a pause follow a corrected clock. Takes no lock that waits for a dump.

comment on table holdfast.leases is
  'One row for each name that was leased lately. The name is taken while expires_at lies ahead.';

create table if not exists holdfast.token_bound (
  id boolean primary key default true check (id),
  until timestamptz not null
);

comment on table holdfast.token_bound is
  'The latest time in a token that a trusted failover may have lost. A corrected clock ends no pause before it.';

-- after the functions

-- Earlier versions kept the bound only as the end of the pause. Servers that can have set it count their commits.
insert into holdfast.token_bound (until)
  select resumes_at from holdfast.state
  where resumes_at > holdfast.pause_end(longest_ms) and exists (select from holdfast.commits where lane > 0)
  on conflict do nothing;

-- A tab and the terms of a unary lock can follow a client's stored name. A running dump can hold a lock on the view.
-- No server reads the view, so the upgrade then goes on without this change.
do $do$
declare
  usual_timeout text := current_setting('lock_timeout');
begin
  perform set_config('lock_timeout', '200ms', true);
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
    select namespace, split_part(name, e'\x01', 1) as name, l.token,
      substring(l.client_name from e'^[^\t\n]*') as client_name,
      l.lease_id, l.session_id, l.granted_at,
      clock_timestamp() - l.granted_at as held_for,
      l.expires_at - clock_timestamp() as expires_in,
      (select count(*) from holdfast.wants w
        where w.namespace = l.namespace and w.name = l.name and w.until > clock_timestamp()) as servers_waiting,
      k.pid, k.lock_key, nullif(split_part(l.client_name, e'\n', 2), '') as value,
      substring(name from e'\x01([0-9]+)$')::integer as slot
    from leases l full join locked k using (namespace, name)
    where strpos(name, e'\x01 ') = 0;
  perform set_config('lock_timeout', usual_timeout, true);
exception when lock_not_available then
  raise warning 'view not updated: holdfast.locks is in use; run the script of migrate --print later';
end
$do$;
