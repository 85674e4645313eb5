/**
 * What the records of `once` need in a database; safe to apply again. It may be copied into a migration of yours.
 */
export const RECORDS_SCHEMA = `create schema if not exists holdfast_once;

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
create index if not exists intents_by_expiry on holdfast_once.intents (expires_at) where expires_at is not null;

-- What is recorded of these keys. In PL/pgSQL, as all that is called often: connections keep its plans. Those are made
-- while the table is small, so keys are looked up one by one here and below: a join would go on reading all of it.
create or replace function holdfast_once.find(wanted json) returns json language plpgsql as $function$
begin
  return (select coalesce(json_agg(found_one) filter (where found_one is not null), '[]') from (
    select (
      select row_to_json(i) from holdfast_once.intents i where i.namespace = w.namespace and i.key = w.key
        and (i.expires_at is null or i.expires_at > clock_timestamp())
    ) as found_one from json_to_recordset(wanted) w(namespace text, key text) offset 0
  ) looked_up);
end
$function$;

-- Begins those of which nothing is recorded, and answers with them. The others are for resume(). Where the work is done in this database
-- none of it can outlast a beginning that a crash undoes, so nothing has to wait for the disk.
create or replace function holdfast_once.begin(wanted json, durable boolean) returns json language plpgsql as $function$
declare
  answer json;
begin
  if not durable then
    perform set_config('synchronous_commit', 'off', true);
  end if;
  with begun as (
    insert into holdfast_once.intents as i (namespace, key, fingerprint, client, attempt, token)
    select w.namespace, w.key, w.fingerprint, w.client, w.attempt, w.token
    from json_to_recordset(wanted)
      w(namespace text, key text, fingerprint text, client text, attempt uuid, token bigint)
    where (select true from holdfast_once.intents o where o.namespace = w.namespace and o.key = w.key) is null
    order by w.namespace, w.key
    on conflict do nothing
    returning i.*
  )
  select coalesce(json_agg(begun), '[]') into answer from begun;
  return answer;
end
$function$;

-- Begins where something is recorded. Waits for an earlier attempt whose transaction is about to end.
create or replace function holdfast_once.resume(wanted json, take_over boolean) returns json language plpgsql as $function$
declare
  w holdfast_once.intents := json_populate_record(null::holdfast_once.intents, wanted);
  found_one holdfast_once.intents;
begin
  perform set_config('lock_timeout', '10s', true);
  loop
    select * into found_one from holdfast_once.intents i where i.namespace = w.namespace and i.key = w.key for update;
    if found_one.expires_at <= clock_timestamp() then
      delete from holdfast_once.intents i where i.namespace = w.namespace and i.key = w.key;
    elsif found_one.key is not null then
      exit;
    end if;
    insert into holdfast_once.intents as i (namespace, key, fingerprint, client, attempt, token)
      values (w.namespace, w.key, w.fingerprint, w.client, w.attempt, w.token)
      on conflict do nothing returning * into found_one;
    exit when found;
  end loop;
  if found_one.state <> 'begun' or found_one.attempt = w.attempt or found_one.token >= w.token
    or found_one.fingerprint <> w.fingerprint or not take_over then
    return row_to_json(found_one);
  end if;
  update holdfast_once.intents i set attempt = w.attempt, token = w.token, client = w.client
    where i.namespace = w.namespace and i.key = w.key returning * into found_one;
  return row_to_json(found_one);
end
$function$;

-- Records how an attempt has ended; false when the record is not this attempt's (any more).
create or replace function holdfast_once.finish(wanted json, keep interval) returns boolean language plpgsql as $function$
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

-- The same inside the transaction that does the work, which cannot be committed when the record is another attempt's, or when another
-- transaction has completed this one: whoever repeats a transaction whose commit went unanswered would do the work twice.
create or replace function holdfast_once.complete(wanted json, keep interval) returns void language plpgsql as $function$
declare
  w constant jsonb := wanted;
  ignored text;
begin
  -- Outside of a transaction this setting is gone, and the work would be committed without its completion.
  if current_setting('holdfast.guard', true) is distinct from 'on' then
    raise exception 'a completion belongs in the transaction that does the work' using errcode = 'HF002';
  end if;
  if current_setting('synchronous_commit') = 'off' then
    perform set_config('synchronous_commit', 'on', true);
  end if;
  update holdfast_once.intents i set state = 'done', result = w ->> 'result', message = w ->> 'message',
      finished_at = clock_timestamp(), expires_at = clock_timestamp() + keep
    where i.namespace = w ->> 'namespace' and i.key = w ->> 'key' and i.attempt = (w ->> 'attempt')::uuid and i.state = 'begun';
  if found then
    -- An assignment starts no executor, as perform does.
    ignored := set_config('holdfast.completed', w ->> 'attempt', true);
  elsif current_setting('holdfast.completed', true) is distinct from w ->> 'attempt' then
    raise exception 'a later attempt at % has taken over, or an earlier transaction has completed it', w ->> 'key'
      using errcode = 'HF001', detail = w ->> 'key';
  end if;
end
$function$;

-- Forgets an attempt that has done nothing.
create or replace function holdfast_once.forget(wanted json) returns boolean language sql as $function$
  with forgotten as (
    delete from holdfast_once.intents i
    where i.namespace = wanted ->> 'namespace' and i.key = wanted ->> 'key' and i.attempt = (wanted ->> 'attempt')::uuid
      and i.state = 'begun' returning 1
  )
  select exists (select from forgotten) or not exists (select from holdfast_once.intents i
    where i.namespace = wanted ->> 'namespace' and i.key = wanted ->> 'key');
$function$;

-- Deletes so many of those that have expired; others delete theirs meanwhile. Unfinished ones never expire.
create or replace function holdfast_once.purge(most int) returns bigint language sql as $function$
  with deleted as (
    delete from holdfast_once.intents where ctid = any(array(
      select ctid from holdfast_once.intents where expires_at <= now() order by expires_at limit most for update skip locked
    )) returning 1
  )
  select count(*) from deleted;
$function$;
`;
