-- Ends the pause after a promotion early. The argument is in docs/internals/postgres.md.

-- Counts the commit of the calling transaction. A row that lacks an acknowledged commit stays behind for good. It is
-- written all the same, because only a transaction that writes waits for the standby.
-- since: 17
create or replace function holdfast.count_commit(server_id text, in_lane integer, acknowledged bigint, next bigint)
returns void language plpgsql volatile as $function$
begin
  perform set_config('synchronous_commit', 'on', true), set_config('client_min_messages', 'warning', true);
  -- Only servers with --postgres-lossless-failover count the commits that change leases.
  perform set_config('holdfast.lossless', 'on', true);
  insert into holdfast.commits as c (server, lane, count, written_at)
    values (server_id, in_lane, case when acknowledged = 0 then next else 0 end, clock_timestamp())
    on conflict (server, lane) do update set
      count = case when c.count >= acknowledged then greatest(c.count, next) else c.count end,
      written_at = excluded.written_at;
end
$function$;

-- Like count_commit(), and records in the same transaction if the clock has been set back. earliest_ms is the earliest
-- time that the clock of known_identity should show. set_back says that a heartbeat has already found an earlier one.
-- since: 20
create or replace function holdfast.count_commit_at(
  server_id text, in_lane integer, acknowledged bigint, next bigint, known_identity text, earliest_ms double precision,
  set_back boolean
) returns void language plpgsql volatile as $function$
declare
  earliest constant timestamptz := to_timestamp(earliest_ms / 1000);
begin
  perform holdfast.count_commit(server_id, in_lane, acknowledged, next);
  if set_back or clock_timestamp() < earliest then
    -- A call can reach a new primary before the server has read that primary's clock.
    update holdfast.commits c set set_back_at = greatest(c.set_back_at, earliest, clock_timestamp())
      where c.server = server_id and c.lane = in_lane and known_identity = holdfast.identity();
  end if;
end
$function$;

-- Whether two results of identity() name the same tables, the second on a later timeline.
-- since: 17
create or replace function holdfast.is_promotion(before text, after text) returns boolean
language sql immutable as $function$
  select (b[1] <> '-' and b[1] = a[1] and b[2] < a[2] collate "C" and b[3:] = a[3:]) is true
  from string_to_array(before, '/') b, string_to_array(after, '/') a
$function$;

-- Keeps the servers of the old primary registered until a heartbeat has recorded them as witnesses of the promotion.
-- Otherwise a server that stops could take the only evidence of a lost commit with it.
-- since: 18
create or replace function holdfast.keep_witness() returns trigger language plpgsql volatile as $function$
begin
  if exists (select from holdfast.state s where holdfast.is_promotion(s.identity, holdfast.identity())) then
    return null;
  end if;
  return old;
end
$function$;

-- Leaves a promotion unrecorded, so that its pause stays whole, while a lease may last whose expiry came from a clock
-- that was set back. The new primary would end that lease too soon.
-- since: 20
create or replace function holdfast.keep_whole_pause() returns trigger language plpgsql volatile as $function$
begin
  if exists (
    select from holdfast.commits c, holdfast.state s
    where c.set_back_at + s.longest_ms * interval '1 ms' > new.noticed_at
  ) then
    return null;
  end if;
  return new;
end
$function$;

-- Lengthens the unexpired leases, up to the ceiling, which no holder can outlast. An expired lease stays expired.
-- since: 17
create or replace function holdfast.lengthen_leases(by_ms double precision, ceiling_ms double precision) returns void
language plpgsql volatile as $function$
declare
  more constant interval := by_ms * interval '1 ms';
  now timestamptz;
  latest timestamptz;
begin
  perform from holdfast.leases l where l.expires_at > clock_timestamp() order by l.namespace, l.name for update;
  now := clock_timestamp();
  latest := now + ceiling_ms * interval '1 ms';
  update holdfast.leases l set expires_at = least(l.expires_at + more, latest)
    where l.expires_at > now and l.expires_at < latest;
  update holdfast.shares s set expires_at = least(s.expires_at + more, latest)
    where s.expires_at > now and s.expires_at < latest;
end
$function$;

-- Servers with --postgres-lossless-failover call this after each heartbeat of a pause. It compares their counters, and
-- ends the pause once all servers have confirmed the promotion. old_clock_ms is the earliest time that the clock of
-- left_identity can show now. Returns no row if the server must send a heartbeat first.
-- since: 17
create or replace function holdfast.confirm_promotion(
  server_id text, known_identity text, left_identity text, old_clock_ms double precision, objects boolean,
  lanes integer[], counts bigint[]
) returns table (missed boolean, left_ms double precision) language plpgsql volatile as $function$
declare
  offset_ms constant double precision := extract(epoch from clock_timestamp()) * 1000 - old_clock_ms;
  s holdfast.state;
  p holdfast.promotion;
begin
  perform set_config('synchronous_commit', 'on', true);
  select * into s from holdfast.state for update;
  if s.identity is distinct from known_identity or s.identity <> holdfast.identity() then
    return;
  end if;
  missed := exists (
    select from unnest(lanes, counts) k(lane, count)
    left join holdfast.commits c on c.server = server_id and c.lane = k.lane
    where coalesce(c.count, 0) < k.count);
  if missed or objects then
    delete from holdfast.promotion where not ended;
  end if;
  -- Servers may use the old primary for 3 s, as in pause_end(). By then they have also seen a second writable host.
  update holdfast.promotion set
    confirmed = array_remove(confirmed, server_id) || server_id,
    ahead_ms = case when old_identity = left_identity then greatest(ahead_ms, offset_ms, 0) else ahead_ms end
    where not ended and noticed_at + interval '3 s' <= clock_timestamp()
    returning * into p;
  if p.ahead_ms is not null and p.confirmed @> p.witnesses
    and p.confirmed @> array(select r.id from holdfast.servers r)
  then
    perform holdfast.lengthen_leases(p.ahead_ms, s.longest_ms);
    -- The leases that this clock has ended too soon were not lengthened, so the pause outlasts them.
    s.resumes_at := least(s.resumes_at, clock_timestamp() + p.ahead_ms * interval '1 ms');
    update holdfast.promotion set ended = true;
  end if;
  -- Writes the row even if nothing changed, so that no heartbeat can act on an older snapshot of the promotion.
  update holdfast.state t set resumes_at = s.resumes_at;
  left_ms := greatest(0, extract(epoch from s.resumes_at) - extract(epoch from clock_timestamp())) * 1000;
  return next;
end
$function$;

-- The heartbeat of servers with --postgres-trusted-failover. A server that arrives after the pause has ended early does
-- not restart it here, because it calls trusting_confirmation() next.
-- since: 18
create or replace function holdfast.trusting_heartbeat(
  server_id text, server_scope text, latest_ms double precision, server_longest_ms double precision, seen pg_lsn,
  stepped boolean, known_identity text, known_ceiling_ms double precision
) returns table (
  clock_ms double precision, flushed pg_lsn, left_ms double precision, ceiling_ms double precision, other_scopes text,
  current_identity text, current_epoch bigint, started numeric
) language plpgsql volatile as $function$
begin
  if holdfast.is_promotion(known_identity, holdfast.identity()) then
    perform from holdfast.state for update;
    if exists (select from holdfast.promotion, holdfast.state s where ended and s.identity = holdfast.identity()) then
      known_identity := '';
      seen := '0/0';
    end if;
  end if;
  return query select * from holdfast.heartbeat(
    server_id, server_scope, latest_ms, server_longest_ms, seen, stepped, known_identity, known_ceiling_ms);
  update holdfast.servers r set trusts_failover = true where r.id = server_id and not r.trusts_failover;
end
$function$;

-- Like confirm_promotion(), for servers with --postgres-trusted-failover. It also ends the pause without the servers
-- that have not confirmed within 5 s, and restarts it for a lost commit. arrival_ms is the latest time that the clock
-- of left_identity can have shown when the server reached this primary.
-- since: 18
create or replace function holdfast.trusting_confirmation(
  server_id text, known_identity text, left_identity text, old_clock_ms double precision, objects boolean,
  lanes integer[], counts bigint[], arrival_ms double precision
) returns table (missed boolean, left_ms double precision) language plpgsql volatile as $function$
declare
  -- Other servers may use the old primary for 3 s more, as in pause_end().
  last_token_at constant timestamptz := to_timestamp(arrival_ms / 1000) + interval '3 s';
  bound timestamptz;
  s holdfast.state;
  p holdfast.promotion;
begin
  select c.missed into missed
    from holdfast.confirm_promotion(server_id, known_identity, left_identity, old_clock_ms, objects, lanes, counts) c;
  if not found then
    return;
  end if;
  select * into s from holdfast.state;
  update holdfast.promotion set tokens_until = least(tokens_until, last_token_at)
    where not ended and old_identity = left_identity;
  select * into p from holdfast.promotion where not ended and noticed_at + interval '5 s' <= clock_timestamp();
  if missed then
    s.resumes_at := greatest(s.resumes_at, holdfast.pause_end(s.longest_ms));
    bound := last_token_at;
  elsif p.ahead_ms is not null and p.tokens_until is not null
    and not exists (select from holdfast.servers r where not r.trusts_failover)
    -- A witness that has left without confirming may have lacked the option.
    and p.confirmed || array(select r.id from holdfast.servers r) @> p.witnesses
  then
    perform holdfast.lengthen_leases(p.ahead_ms, s.longest_ms);
    s.resumes_at := least(s.resumes_at, clock_timestamp() + p.ahead_ms * interval '1 ms');
    bound := p.tokens_until;
    update holdfast.promotion set ended = true;
  end if;
  -- Tokens follow the clock, so it must pass those that may be lost.
  if bound is not null then
    s.resumes_at := greatest(s.resumes_at, bound);
    insert into holdfast.token_bound as b (until) values (bound)
      on conflict (id) do update set until = greatest(b.until, excluded.until);
  end if;
  update holdfast.state t set resumes_at = s.resumes_at where t.resumes_at <> s.resumes_at;
  left_ms := greatest(0, extract(epoch from s.resumes_at) - extract(epoch from clock_timestamp())) * 1000;
  return next;
end
$function$;
