-- needs-server: 1
-- Failover safety: the pause after a failover, the TTL ceiling that sets its length, and the operator's commands.

alter table holdfast.state add column if not exists epoch bigint not null default 0;

comment on column holdfast.state.epoch is 'Raised by accept_restore(). A higher epoch outranks any timeline.';
comment on column holdfast.state.longest_ms is 'The TTL ceiling: no lease that may remain lasts longer.';

create table if not exists holdfast.servers (
  id text primary key,
  longest_ms double precision not null,
  scope text,
  seen_at timestamptz not null
) with (fillfactor = 45);

comment on table holdfast.servers is 'Servers that may grant or extend leases, with their longest lease.';
comment on column holdfast.servers.scope is 'Null for servers up to 0.2.0, whose rows only lower_ceiling() removes.';

-- after the functions

-- The printed script also runs on later schemas, whose servers have registered themselves.
insert into holdfast.servers (id, longest_ms, seen_at)
  select 'legacy ' || longest_ms, longest_ms, '-infinity' from holdfast.state
  where longest_ms > 0 and not exists (select from holdfast.migrations where version >= 11)
  on conflict do nothing;

insert into holdfast.state (identity) values (holdfast.identity()) on conflict do nothing;

-- Schema versions before 4 recorded only the cluster and the timeline.
update holdfast.state set identity = holdfast.identity() where starts_with(holdfast.identity(), identity || '/');
