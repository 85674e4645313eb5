-- needs-server: 1
-- Remembers the keys of released unary locks, so that no server grants a delayed request for one.

create unlogged table if not exists holdfast.released_keys (
  id uuid primary key,
  until timestamptz not null
);

comment on table holdfast.released_keys is 'The ids of lock keys that were released recently. Emptied by a crash.';

create index if not exists released_keys_by_expiry on holdfast.released_keys (until);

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
