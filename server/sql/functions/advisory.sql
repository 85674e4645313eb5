-- The keys of advisory locks. Applications call lock_key() too.

-- Returns the key of a name: "hold" in ASCII, followed by the number of the name. Registers a new name.
-- since: 10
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

-- Like lock_key(), but returns null while another transaction is registering the name.
-- since: 11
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
