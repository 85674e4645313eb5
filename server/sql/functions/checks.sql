-- What a call checks before it grants or lengthens a lease.

-- Returns the time by which a grant judges whether a lease or the pause has ended. hindrance() compares only the start
-- of the statement with the server's clock, so a later reading could include a jump. An earlier one is always safe.
-- since: 23
create or replace function holdfast.checked_time() returns timestamptz language sql volatile as $function$
  select least(statement_timestamp(), clock_timestamp())
$function$;

-- Returns for how many milliseconds nothing may be granted, or null if the server must send a heartbeat first.
-- since: 10
create or replace function holdfast.hindrance(latest_ms double precision, longest_ms double precision, seen pg_lsn)
returns double precision language plpgsql volatile as $function$
declare
  s holdfast.state;
  leases constant text := '/' || 'holdfast.leases'::regclass::oid;
begin
  -- A new server sends this position until it has checked all hosts for a newer primary.
  if hindrance.seen = 'FFFFFFFF/FFFFFFFF' then
    return 'infinity';
  end if;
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
  return greatest(0, extract(epoch from s.resumes_at) - extract(epoch from holdfast.checked_time())) * 1000;
end
$function$;

-- Fails an extension or adoption while servers may still grant on the old primary: until 3 s after a heartbeat has
-- found this one, as in pause_end(). It raises an error, because servers would take any other answer for a lost lease.
-- since: 22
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

-- Returns the latest time from which an extension or adoption may count its TTL. The calling statement sets it, because
-- the functions keep their parameters. Without that setting it is null, which least() ignores.
-- since: 23
create or replace function holdfast.latest_start() returns timestamptz language sql stable as $function$
  select to_timestamp(nullif(current_setting('holdfast.latest_start_ms', true), '')::double precision / 1000)
$function$;

-- Fails the calling statement, and so undoes its writes, if the clock has passed the deadline. Otherwise returns true.
-- since: 22
create or replace function holdfast.require_in_time(deadline_ms double precision) returns boolean
language plpgsql volatile as $function$
begin
  if date_part('epoch', clock_timestamp()) * 1000 > deadline_ms then
    raise exception 'database too slow: the call ran after its deadline; check its load and clock';
  end if;
  return true;
end
$function$;

-- A warning is PostgreSQL's only sign that a commit may not have reached a synchronous standby, so servers must get it.
-- since: 15
create or replace function holdfast.show_warnings() returns trigger language plpgsql as $function$
begin
  perform set_config('client_min_messages', 'warning', true);
  return null;
end
$function$;

-- Returns why a grant could not use its tables now, or null. Servers call it every second as a health check, so it
-- neither waits for a lock nor keeps one.
-- since: 22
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
