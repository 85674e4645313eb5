-- The fencing guard, which keeps a holder whose lease has ended from overwriting the data of its successor. The table
-- has the greatest fencing token seen for each lock name, and pass() fails a transaction with a lower one.
-- This script is safe to apply repeatedly.
create schema if not exists holdfast_guard;

create table if not exists holdfast_guard.tokens (
  namespace text collate "C" not null,
  name text collate "C" not null,
  token bigint not null,
  primary key (namespace, name)
);

-- PL/pgSQL caches plans made while the table was small, so scans are disabled.
create or replace function holdfast_guard.pass(names text[], tokens bigint[], namespace text default null)
returns void language plpgsql set enable_seqscan = off as $function$
declare
  entry record;
  other text := '';
begin
  -- Refuse autocommit, where the lock would end with this statement. The local setting proves a transaction.
  if current_setting('holdfast.guard', true) is distinct from 'on' then
    raise exception 'the guard protects nothing outside of a transaction' using errcode = 'HF002',
      hint = 'begin; set local holdfast.guard = ''on''; select holdfast_guard.pass(...); ...; commit';
  end if;
  -- A row of 'default' does not fence the holders of another namespace. The index leads from one namespace to the next.
  while pass.namespace is null loop
    select t.namespace into other from holdfast_guard.tokens t where t.namespace > other order by t.namespace limit 1;
    if not found then
      pass.namespace := 'default';
    elsif other <> 'default' and exists (select from unnest(names) e(name)
      where (select true from holdfast_guard.tokens t where t.namespace = other and t.name = e.name)) then
      raise exception 'namespace missing: one of % has a token in the namespace %', names, other using errcode = 'HF005',
        hint = 'Pass the namespace of the lock as the third argument, also if it is ''default''.';
    end if;
  end loop;
  for entry in
    select e.name, e.token, hashtextextended(pass.namespace || '/' || e.name, 0) as key
    from unnest(names, tokens) e(name, token) order by key, e.name
  loop
    perform pg_advisory_xact_lock(entry.key);
    insert into holdfast_guard.tokens as t (namespace, name, token) values (pass.namespace, entry.name, entry.token)
      on conflict on constraint tokens_pkey do update set token = excluded.token where t.token <= excluded.token;
    if not found then
      raise exception 'fencing token % of % is stale: a greater token was already used', entry.token, entry.name
        using errcode = 'HF001', detail = entry.name;
    end if;
  end loop;
end
$function$;

-- The marker is the transaction's id, so that it is void in any other transaction of the connection.
create or replace function holdfast_guard.mark_passed() returns trigger language plpgsql as $function$
begin
  perform set_config('holdfast.guard_passed', txid_current()::text, true);
  return null;
end
$function$;

create or replace function holdfast_guard.refuse_write() returns trigger language plpgsql as $function$
begin
  raise exception 'unguarded write: % on %.% needs a transaction that has passed the guard',
    tg_op, tg_table_schema, tg_table_name using errcode = 'HF004',
    hint = 'Call the guard first. A commit, a lost connection and a rollback to an earlier savepoint all end it.';
end
$function$;

-- Makes a table refuse the writes of a transaction that has not passed the guard. Only this function creates the trigger
-- that marks those that have, because creating it waits for every guarded transaction, which this script must not.
create or replace function holdfast_guard.require_guard(target regclass) returns void language plpgsql as $function$
declare
  refusal constant text := $when$ when (current_setting('holdfast.guard_passed', true)
    is distinct from txid_current()::text) execute function holdfast_guard.refuse_write()$when$;
  member regclass;
begin
  -- Creating a trigger blocks the table's writers, so existing triggers are left alone.
  perform from pg_trigger where tgrelid = 'holdfast_guard.tokens'::regclass and tgname = 'mark_passed';
  if not found then
    execute 'create or replace trigger mark_passed after insert or update on holdfast_guard.tokens
      for each row execute function holdfast_guard.mark_passed()';
  end if;
  for member in
    with recursive tree(id, depth) as (
      select target::oid, 0 union all select inhrelid, depth + 1 from pg_inherits join tree on inhparent = id
    ) select id from tree order by depth
  loop
    -- Unlike a statement trigger, a row trigger fires whichever table of the tree the statement names.
    if not exists (select from pg_trigger where tgrelid = member and tgname = 'holdfast_guard_rows') then
      execute 'create or replace trigger holdfast_guard_rows after insert or update or delete on ' || member::text
        || ' for each row' || refusal;
    end if;
    if not exists (select from pg_trigger where tgrelid = member and tgname = 'holdfast_guard_truncate') then
      execute 'create or replace trigger holdfast_guard_truncate before truncate on ' || member::text || refusal;
    end if;
  end loop;
end
$function$;
