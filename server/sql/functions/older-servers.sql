-- Only servers of earlier releases call these functions.

-- The heartbeat of servers up to 0.2.0. They extend leases however long they were silent, so they stay registered.
-- since: 10
create or replace function holdfast.pulse(longest_ms double precision, seen pg_lsn, stepped boolean)
returns table (clock_ms double precision, flushed pg_lsn, left_ms double precision)
language plpgsql volatile as $function$
begin
  return query select h.clock_ms, h.flushed, h.left_ms
    from holdfast.heartbeat('legacy ' || longest_ms, null, 0, longest_ms, seen, stepped, '', 0) h;
end
$function$;

-- For servers up to 0.8.0, which do not say what an adoption is for. Only a unary lock presents its new hash first, and
-- that adoption delivers the grant unless the lease is stored under that hash already.
-- since: 10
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
      select from holdfast.leases l where (l.namespace, l.name, l.hash) = (b.namespace, b.name, b.hash) offset 0)
    from unnest(namespaces, names, presented, hashes) with ordinality b(namespace, name, presented, hash, place)
    order by b.place);
begin
  perform set_config('synchronous_commit', 'on', true);
  return query select * from holdfast.adopt_leases('0/0', delivers, bids, sizes, namespaces, names, presented, tokens,
    hashes, lease_ids, session_ids, client_names, ttls, covers);
end
$function$;

-- Like adopt(), for readers.
-- since: 10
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
    select (b.presented::uuid[])[1] = b.hash
      and not exists (select from holdfast.shares s where s.hash = b.hash offset 0)
    from unnest(namespaces, names, presented, hashes) with ordinality b(namespace, name, presented, hash, place)
    order by b.place);
begin
  perform set_config('synchronous_commit', 'on', true);
  return query select * from holdfast.adopt_shares('0/0', delivers, bids, sizes, namespaces, names, presented, tokens,
    hashes, lease_ids, session_ids, client_names, ttls, covers);
end
$function$;
