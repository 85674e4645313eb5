-- The commands "holdfast forget" and "holdfast revoke".

-- Ends a lease if longest_ms is 0. Otherwise only shortens it to the TTL ceiling: its holder may rely on it for that
-- long, whatever the caller's own limit is and however the clock has moved.
-- since: 10
create or replace function holdfast.forget(
  namespaces text[], names text[], longest_ms double precision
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
      where s.namespace = namespaces[entries] and s.name = names[entries] and (s.expires_at > ends) is true;
    return query select false, extract(epoch from ends - now)::double precision * 1000;
  end if;
end
$function$;

-- Keeps every server from extending a revoked lease, by zeroing the start of its hash: no secret has such a hash. On a
-- read lock, seals the readers whose tokens are in the range. Returns whether there was such a lease.
-- since: 22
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

-- For migrations, and for the schema's owner if a migration has skipped the view. A tab and the terms of a unary lock
-- can follow a client's stored name.
-- since: 24
create or replace function holdfast.update_view() returns void language plpgsql volatile
set lock_timeout = '200ms'
as $function$
begin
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
end
$function$;
