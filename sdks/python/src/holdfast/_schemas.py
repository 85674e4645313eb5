# Generated from sql by scripts/compile/embed-sql.mjs.
# ruff: noqa: E501
GUARD_SCHEMA = r"""-- The fencing guard, which keeps a holder whose lease has ended from overwriting the data of its successor. The table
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
"""
"""The schema of the guard, for a migration. It is safe to apply repeatedly."""

RECORDS_SCHEMA = r"""-- The idempotency records (intents) of once, one row per key with its latest attempt and outcome. A caller that holds a
-- lease writes through begin(), resume(), finish(), complete() and forget(). One without a lease uses claim() and seal().
-- This script is safe to apply repeatedly.
create schema if not exists holdfast_once;

create table if not exists holdfast_once.intents (
  namespace text collate "C" not null,
  key text collate "C" not null,
  fingerprint text not null,
  begun_at timestamptz not null default clock_timestamp(),
  client text not null,
  attempt uuid not null,
  token bigint not null,
  state text not null default 'begun' check (state in ('begun', 'done', 'failed')),
  finished_at timestamptz,
  expires_at timestamptz,
  result text,
  message text,
  primary key (namespace, key)
);

-- An unfinished record has an expiry only while all its attempts were purely transactional. A takeover that does not
-- renew the expiry may have external effects, so it clears the expiry.
create or replace function holdfast_once.clear_expiry() returns trigger language plpgsql as $function$
begin
  new.expires_at := null;
  return new;
end
$function$;

-- Checks first, because "if not exists" would block writers at every start.
do $block$
begin
  if to_regclass('holdfast_once.intents_by_expiry') is null then
    create index intents_by_expiry on holdfast_once.intents (expires_at) where expires_at is not null;
  end if;
  if not exists (select from pg_trigger where tgrelid = 'holdfast_once.intents'::regclass and tgname = 'takeover') then
    create trigger takeover before update of attempt on holdfast_once.intents for each row
      when (new.state = 'begun' and new.expires_at = old.expires_at) execute function holdfast_once.clear_expiry();
  end if;
end
$block$;

-- Returns the records of these keys. PL/pgSQL caches plans made while the table was small, so scans are disabled, and
-- keys are looked up one by one, here and below: a join would keep reading the whole table.
create or replace function holdfast_once.find(wanted json) returns json
language plpgsql set enable_seqscan = off as $function$
begin
  return (select coalesce(json_agg(found_one) filter (where found_one is not null), '[]') from (
    select (
      select row_to_json(i) from holdfast_once.intents i where i.namespace = w.namespace and i.key = w.key
        and (i.expires_at is null or i.expires_at > clock_timestamp())
    ) as found_one from json_to_recordset(wanted) w(namespace text, key text) offset 0
  ) looked_up);
end
$function$;

-- Inserts and returns records for new keys; resume() handles the others. Work in this database cannot outlast an
-- insert that a crash undoes, so such inserts do not wait for the disk.
create or replace function holdfast_once.begin(wanted json, durable boolean) returns json
language plpgsql set enable_seqscan = off as $function$
declare
  answer json;
begin
  if not durable then
    perform set_config('synchronous_commit', 'off', true);
  elsif current_setting('synchronous_commit') = 'off' then
    perform set_config('synchronous_commit', 'on', true);
  end if;
  with begun as (
    insert into holdfast_once.intents as i (namespace, key, fingerprint, client, attempt, token, expires_at)
    select w.namespace, w.key, w.fingerprint, w.client, w.attempt, w.token, clock_timestamp() + w.keep
    from json_to_recordset(wanted)
      w(namespace text, key text, fingerprint text, client text, attempt uuid, token bigint, keep interval)
    where (select true from holdfast_once.intents o where o.namespace = w.namespace and o.key = w.key) is null
    order by w.namespace, w.key
    on conflict do nothing
    returning i.*
  )
  select coalesce(json_agg(begun), '[]') into answer from begun;
  return answer;
end
$function$;

-- Begins an attempt on an existing record. Waits for an earlier attempt whose transaction is about to end.
create or replace function holdfast_once.resume(wanted json, take_over boolean) returns json
language plpgsql set enable_seqscan = off as $function$
declare
  w holdfast_once.intents := json_populate_record(null::holdfast_once.intents, wanted);
  expiry constant timestamptz := clock_timestamp() + (wanted ->> 'keep')::interval;
  found_one holdfast_once.intents;
begin
  perform set_config('lock_timeout', '10s', true);
  if current_setting('synchronous_commit') = 'off' then
    perform set_config('synchronous_commit', 'on', true);
  end if;
  loop
    select * into found_one from holdfast_once.intents i where i.namespace = w.namespace and i.key = w.key for update;
    if found_one.expires_at <= clock_timestamp() then
      delete from holdfast_once.intents i where i.namespace = w.namespace and i.key = w.key;
    elsif found_one.key is not null then
      exit;
    end if;
    insert into holdfast_once.intents as i (namespace, key, fingerprint, client, attempt, token, expires_at)
      values (w.namespace, w.key, w.fingerprint, w.client, w.attempt, w.token, expiry)
      on conflict do nothing returning * into found_one;
    exit when found;
  end loop;
  if found_one.state <> 'begun' or found_one.attempt = w.attempt or found_one.token >= w.token
    or found_one.fingerprint <> w.fingerprint or not take_over then
    return row_to_json(found_one);
  end if;
  update holdfast_once.intents i set attempt = w.attempt, token = w.token, client = w.client,
      expires_at = case when i.expires_at is not null then expiry end
    where i.namespace = w.namespace and i.key = w.key returning * into found_one;
  return row_to_json(found_one);
end
$function$;

-- Records the outcome of an attempt. Returns false if the attempt no longer owns the record.
create or replace function holdfast_once.finish(wanted json, keep interval) returns boolean
language plpgsql set enable_seqscan = off as $function$
declare
  w holdfast_once.intents := json_populate_record(null::holdfast_once.intents, wanted);
begin
  if current_setting('synchronous_commit') = 'off' then
    perform set_config('synchronous_commit', 'on', true);
  end if;
  update holdfast_once.intents i set state = w.state, result = w.result, message = w.message,
      finished_at = clock_timestamp(), expires_at = clock_timestamp() + keep
    where i.namespace = w.namespace and i.key = w.key and i.attempt = w.attempt and i.state = 'begun';
  return found or exists (select from holdfast_once.intents i
    where i.namespace = w.namespace and i.key = w.key and i.attempt = w.attempt and i.state = w.state);
end
$function$;

-- Records success inside the transaction that does the work. Fails if another attempt owns the record or another
-- transaction has completed it: repeating a transaction whose commit went unanswered would do the work twice.
create or replace function holdfast_once.complete(wanted json, keep interval) returns void language plpgsql as $function$
declare
  w constant jsonb := wanted;
  existed boolean;
  ignored text;
begin
  -- Outside of a transaction this setting is gone, and the work would be committed without its completion.
  if current_setting('holdfast.guard', true) is distinct from 'on' then
    raise exception 'a completion belongs in the transaction that does the work' using errcode = 'HF002';
  end if;
  if current_setting('synchronous_commit') = 'off' then
    perform set_config('synchronous_commit', 'on', true);
  end if;
  -- An update would take a predicate lock on an index page, and serializable transactions on unrelated keys would
  -- conflict. An upsert takes none. If it inserts, the record was missing and the exception below undoes the insert.
  insert into holdfast_once.intents as i (namespace, key, fingerprint, client, attempt, token)
    values (w ->> 'namespace', w ->> 'key', '', '', (w ->> 'attempt')::uuid, 0)
    on conflict (namespace, key) do update set state = 'done', result = w ->> 'result', message = w ->> 'message',
      finished_at = clock_timestamp(), expires_at = clock_timestamp() + keep
    where i.attempt = excluded.attempt and i.state = 'begun'
    returning i.state = 'done' into existed;
  if existed then
    -- An assignment is cheaper than perform, which starts an executor.
    ignored := set_config('holdfast.completed', w ->> 'attempt', true);
  elsif current_setting('holdfast.completed', true) is distinct from w ->> 'attempt' then
    raise exception 'a later attempt at % has taken over, or an earlier transaction has completed it', w ->> 'key'
      using errcode = 'HF001', detail = w ->> 'key';
  end if;
end
$function$;

-- Starts an attempt without a lease. Returns false if another one is running or has just finished. This only avoids
-- wasted work: seal() decides which attempt commits.
create or replace function holdfast_once.claim(ns text, k text) returns boolean
language plpgsql set enable_seqscan = off as $function$
declare
  ignored text;
begin
  if not pg_try_advisory_xact_lock(hashtextextended(ns || '/' || k, 1)) then
    return false;
  end if;
  -- A frozen process must not hold the key forever.
  if current_setting('idle_in_transaction_session_timeout') = '0' then
    ignored := set_config('idle_in_transaction_session_timeout', '30s', true);
  end if;
  -- Reading would take a predicate lock; see complete().
  if current_setting('transaction_isolation') = 'serializable' then
    return true;
  end if;
  -- With the expiry in the where clause, the planner could use that index instead of the key.
  return (select i.state <> 'begun' and i.expires_at > clock_timestamp() from holdfast_once.intents i
    where i.namespace = ns and i.key = k) is not true;
end
$function$;

-- Records the outcome of an attempt without a lease; the primary key is the fence. It may replace an expired record,
-- or that of an unfinished transactional attempt, whose complete() then fails.
create or replace function holdfast_once.seal(wanted json, keep interval, take_over boolean)
returns void language plpgsql as $function$
declare
  w constant jsonb := wanted;
begin
  if coalesce(current_setting('holdfast.guard', true), '') <> 'on' then
    raise exception 'a completion belongs in the transaction that does the work' using errcode = 'HF002';
  end if;
  if current_setting('synchronous_commit') = 'off' then
    perform set_config('synchronous_commit', 'on', true);
  end if;
  insert into holdfast_once.intents as i
      (namespace, key, fingerprint, begun_at, client, attempt, token, state, finished_at, expires_at, result, message)
    values (w ->> 'namespace', w ->> 'key', w ->> 'fingerprint', now(), '', (w ->> 'attempt')::uuid, 0,
      w ->> 'state', clock_timestamp(), clock_timestamp() + keep, w ->> 'result', w ->> 'message')
    on conflict (namespace, key) do update set fingerprint = excluded.fingerprint, begun_at = excluded.begun_at,
      client = '', attempt = excluded.attempt, state = excluded.state, finished_at = excluded.finished_at,
      expires_at = excluded.expires_at, result = excluded.result, message = excluded.message
    where i.expires_at <= clock_timestamp()
      or (i.state = 'begun' and i.fingerprint = excluded.fingerprint and (i.expires_at is not null or take_over));
  if not found then
    raise exception 'a later attempt at % has taken over', w ->> 'key' using errcode = 'HF001', detail = w ->> 'key';
  end if;
end
$function$;

-- Forgets an attempt that has done nothing.
create or replace function holdfast_once.forget(wanted json) returns boolean
language sql set enable_seqscan = off as $function$
  with forgotten as (
    delete from holdfast_once.intents i
    where i.namespace = wanted ->> 'namespace' and i.key = wanted ->> 'key' and i.attempt = (wanted ->> 'attempt')::uuid
      and i.state = 'begun' returning 1
  )
  select exists (select from forgotten) or not exists (select from holdfast_once.intents i
    where i.namespace = wanted ->> 'namespace' and i.key = wanted ->> 'key');
$function$;

-- Deletes a batch of expired records, skipping those that another transaction has locked.
create or replace function holdfast_once.purge(most int) returns bigint
language sql set enable_seqscan = off as $function$
  with deleted as (
    delete from holdfast_once.intents where ctid = any(array(
      select ctid from holdfast_once.intents where expires_at <= now() order by expires_at limit most for update skip locked
    )) returning 1
  )
  select count(*) from deleted;
$function$;
"""
"""The schema of `once`, for a migration. It is safe to apply repeatedly."""
