-- Notices that the database may have lost leases, and pauses grants until those have expired.

-- Returns "cluster/timeline/database/table". Without the WAL functions it returns "-/start time/database/table", so
-- that every restart counts as a failover. Once that form is recorded all roles use it, or they would never agree.
-- since: 10
create or replace function holdfast.identity() returns text language plpgsql volatile as $function$
declare
  objects constant text := '/' || (select oid from pg_database where datname = current_database())
    || '/' || 'holdfast.leases'::regclass::oid;
begin
  if not exists (select from holdfast.state s where starts_with(s.identity, '-/')) then
    begin
      perform pg_current_wal_flush_lsn();
      return (select system_identifier from pg_control_system())
        || '/' || left(pg_walfile_name(pg_current_wal_lsn()), 8) || objects;
    exception when others then
      null; -- Platforms refuse these functions with different error codes.
    end;
  end if;
  return '-/' || extract(epoch from pg_postmaster_start_time()) || objects;
end
$function$;

-- Records when the identity changes, for require_sole_primary().
-- since: 22
create or replace function holdfast.note_replacement() returns trigger language plpgsql volatile as $function$
begin
  new.replaced_at := clock_timestamp();
  return new;
end
$function$;

-- When a failover pause that starts now ends. Servers may use the old primary for 3 s more: see primary-monitor.ts.
-- since: 11
create or replace function holdfast.pause_end(ceiling_ms double precision) returns timestamptz
language sql volatile as $function$
  select clock_timestamp() + interval '3 s' + ceiling_ms * interval '1 ms'
$function$;

-- No pause needs to last beyond this time. A later end was computed before the clock was set back.
-- since: 23
create or replace function holdfast.latest_pause_end(ceiling_ms double precision) returns timestamptz
language sql volatile as $function$
  select greatest(holdfast.pause_end(ceiling_ms), (select b.until from holdfast.token_bound b))
$function$;

-- The longest lease in this database. It can only keep the ceiling up: a promoted standby may lack rows.
-- The clock counts for only 100 ms of the statement, so that a jump cannot hide a lease. With no allowance, a lease that
-- was written since the statement began would seem longer than its server permits.
-- since: 11
create or replace function holdfast.longest_stored_ms() returns double precision language sql volatile as $function$
  select coalesce(max(greatest(ttl_ms, extract(epoch from expires_at - now) * 1000)), 0)
  from holdfast.leases, least(clock_timestamp(), statement_timestamp() + interval '100 ms') now
  where expires_at > now
$function$;

-- The next four functions are steps of heartbeat(), which has locked the row of holdfast.state.

-- Records a promotion whose pause may end early, and deletes that record if a server reports anything else. s is the
-- state before the heartbeat. Returns whether the server's report of a replaced database still needs a pause.
-- The type record depends on no table, and accepts the call of a heartbeat that began before the upgrade from schema 24.
-- since: 24
create or replace function holdfast.track_promotion(
  s record, current_identity text, server_id text, known_identity text, replaced boolean, stepped boolean
) returns boolean language plpgsql volatile as $function$
declare
  p holdfast.promotion;
begin
  if s.identity <> current_identity then
    delete from holdfast.promotion;
    -- A pause that is already running has another cause, which no server can confirm away.
    if holdfast.is_promotion(s.identity, current_identity) and s.resumes_at < clock_timestamp() then
      insert into holdfast.promotion (old_identity, noticed_at, witnesses)
        values (s.identity, clock_timestamp(), array(select r.id from holdfast.servers r));
    end if;
  end if;
  select * into p from holdfast.promotion where old_identity = known_identity and server_id = any (witnesses);
  if stepped or (replaced and not found) then
    delete from holdfast.promotion;
  elsif server_id = any (p.confirmed) then
    -- This heartbeat was overtaken by the server's confirmation.
    return false;
  end if;
  return replaced;
end
$function$;

-- since: 24
create or replace function holdfast.register_server(
  server_id text, server_scope text, server_longest_ms double precision
) returns void language plpgsql volatile as $function$
begin
  insert into holdfast.servers (id, longest_ms, scope, seen_at)
    values (server_id, server_longest_ms, server_scope, clock_timestamp())
    on conflict (id) do update
      set longest_ms = excluded.longest_ms, scope = excluded.scope, seen_at = excluded.seen_at;
end
$function$;

-- A server that was silent for 5 minutes has stopped: see database-heartbeat.ts.
-- since: 24
create or replace function holdfast.forget_silent_servers() returns void language plpgsql volatile as $function$
begin
  delete from holdfast.servers r where r.scope is not null and r.seen_at < holdfast.checked_time() - interval '5 min';
  -- Counters outlast the registration: a server that was only cut off would miss them at the next failover.
  delete from holdfast.commits c where c.server in (
    select o.server from holdfast.commits o group by 1
      having max(o.written_at) < holdfast.checked_time() - interval '1 day'
    except select r.id from holdfast.servers r);
end
$function$;

-- Returns the ceiling that the registered servers need, or the present one while a longer lease is stored.
-- since: 24
create or replace function holdfast.needed_ceiling_ms(ceiling_ms double precision) returns double precision
language plpgsql volatile as $function$
declare
  needed_ms double precision;
begin
  select max(r.longest_ms) into needed_ms from holdfast.servers r;
  if needed_ms < ceiling_ms then
    if holdfast.longest_stored_ms() <= needed_ms then
      return needed_ms;
    end if;
  end if;
  return ceiling_ms;
end
$function$;

-- Every server calls this once a second. It pauses grants if the database may have lost leases, registers the server
-- and maintains the ceiling. seen, known_identity and known_ceiling_ms come from the server's previous heartbeat.
-- since: 11
create or replace function holdfast.heartbeat(
  server_id text, server_scope text, latest_ms double precision, server_longest_ms double precision, seen pg_lsn,
  stepped boolean, known_identity text, known_ceiling_ms double precision
) returns table (
  clock_ms double precision, flushed pg_lsn, left_ms double precision, ceiling_ms double precision, other_scopes text,
  current_identity text, current_epoch bigint, started numeric
) language plpgsql volatile as $function$
declare
  s holdfast.state;
  replaced boolean;
  renewed_at timestamptz;
  urgent boolean;
begin
  -- A lower setting would round the clock, the pause and the ceiling in the result.
  perform set_config('extra_float_digits', '1', true);
  current_identity := holdfast.identity();
  if not starts_with(current_identity, '-/') then
    flushed := pg_current_wal_flush_lsn();
  end if;
  replaced := known_identity not in ('', current_identity) or (flushed < seen) is true;
  select * into s from holdfast.state;
  select r.seen_at into renewed_at from holdfast.servers r where r.id = server_id;
  urgent := replaced or stepped or s.identity is distinct from current_identity or s.longest_ms < server_longest_ms
    or renewed_at is null or renewed_at < clock_timestamp() - interval '30 s'
    or (s.resumes_at > clock_timestamp() and s.resumes_at > holdfast.latest_pause_end(s.longest_ms));

  if urgent or renewed_at < clock_timestamp() - interval '10 s' then
    -- A routine renewal may be lost in a crash, and need not wait for a standby.
    perform set_config('synchronous_commit', case when urgent then 'on' else 'off' end, true);
    insert into holdfast.state (identity) values ('partial copy') on conflict do nothing;
    select * into s from holdfast.state for update;
    replaced := holdfast.track_promotion(s, current_identity, server_id, known_identity, replaced, stepped);
    perform holdfast.register_server(server_id, server_scope, server_longest_ms);
    s.longest_ms := greatest(s.longest_ms, server_longest_ms);

    if replaced or s.identity <> current_identity then
      s.longest_ms := greatest(s.longest_ms, known_ceiling_ms);
      s.resumes_at := greatest(s.resumes_at, holdfast.pause_end(s.longest_ms));
    elsif stepped then
      s.resumes_at := greatest(s.resumes_at, clock_timestamp() + s.longest_ms * interval '1 ms');
    elsif s.resumes_at < holdfast.checked_time() and extract(epoch from statement_timestamp()) * 1000 <= latest_ms then
      -- Outside a pause the rows are complete.
      perform holdfast.forget_silent_servers();
      s.longest_ms := holdfast.needed_ceiling_ms(s.longest_ms);
    end if;
    s.resumes_at := least(s.resumes_at, holdfast.latest_pause_end(s.longest_ms));
    -- Writes the row even if nothing changed, so that no snapshot without this server can lower the ceiling.
    update holdfast.state t set identity = current_identity, longest_ms = s.longest_ms, resumes_at = s.resumes_at;
  end if;

  select string_agg(distinct r.scope, ', ') into other_scopes from holdfast.servers r
    where r.scope <> server_scope and r.seen_at > clock_timestamp() - interval '30 s';
  clock_ms := extract(epoch from clock_timestamp()) * 1000;
  left_ms := greatest(0, extract(epoch from s.resumes_at) * 1000 - clock_ms);
  ceiling_ms := s.longest_ms;
  current_epoch := s.epoch;
  started := extract(epoch from pg_postmaster_start_time());
  return next;
end
$function$;

-- Returns whether the database has standbys, and commits wait for none. Subscribers and backups are no standbys. It runs
-- with each heartbeat, which must not fail if the role is denied the monitoring views.
-- since: 30
create or replace function holdfast.has_asynchronous_standby() returns boolean language plpgsql volatile as $function$
begin
  return exists (select 1 from pg_stat_replication r
    where current_setting('synchronous_standby_names') = ''
      and r.application_name !~ '^(pg_receivewal|pg_basebackup|barman)'
      and not exists (select from pg_stat_get_activity(r.pid) a where a.datid is not null));
exception when others then
  return false;
end
$function$;

-- For operators: makes this database the one to use, whatever servers have seen before. Returns when grants resume.
-- since: 11
create or replace function holdfast.accept_restore() returns timestamptz language sql volatile as $function$
  insert into holdfast.state (identity) values ('restored') on conflict do nothing;
  update holdfast.state set
    identity = 'restored',
    epoch = greatest(epoch + 1, (extract(epoch from clock_timestamp()) * 1000)::bigint),
    resumes_at = greatest(resumes_at, holdfast.pause_end(longest_ms))
  returning resumes_at;
$function$;

-- For operators: asserts that no stopped server left a lease longer than max_ttl, and shortens a pause to match.
-- Running servers and stored leases still count. Returns the new ceiling.
-- since: 11
create or replace function holdfast.lower_ceiling(max_ttl interval) returns interval
language plpgsql volatile as $function$
declare
  ceiling_ms double precision;
begin
  if (max_ttl > interval '0') is not true then
    raise exception 'invalid TTL: pass the longest TTL that a client may still rely on, such as ''1 min''';
  end if;
  perform from holdfast.state for update;
  delete from holdfast.servers where seen_at < holdfast.checked_time() - interval '30 s';
  select greatest(extract(epoch from max_ttl) * 1000, max(longest_ms), holdfast.longest_stored_ms())
    into ceiling_ms from holdfast.servers;
  update holdfast.state set
    longest_ms = least(longest_ms, ceiling_ms),
    resumes_at = least(resumes_at, holdfast.latest_pause_end(least(longest_ms, ceiling_ms)))
    returning longest_ms into ceiling_ms;
  return ceiling_ms * interval '1 ms';
end
$function$;
