-- needs-server: 1
-- Ends the pause after a promotion early if no server misses a commit. The argument is in docs/internals/postgres.md.

create table if not exists holdfast.commits (
  server text not null,
  lane integer not null,
  count bigint not null,
  written_at timestamptz not null,
  primary key (server, lane)
) with (fillfactor = 10);

comment on table holdfast.commits is 'Counts the synchronous commits of servers with --postgres-lossless-failover.';

create table if not exists holdfast.promotion (
  id boolean primary key default true check (id),
  old_identity text not null,
  noticed_at timestamptz not null,
  witnesses text[] not null,
  confirmed text[] not null default '{}',
  ahead_ms double precision,
  ended boolean not null default false
);

comment on table holdfast.promotion is 'The last promotion, unless its pause must run to the end.';
comment on column holdfast.promotion.witnesses is 'The servers that were registered on the old primary.';
comment on column holdfast.promotion.confirmed is 'The servers that have found all their commits on the new primary.';
comment on column holdfast.promotion.ahead_ms is 'The most by which the new primary''s clock can be ahead of the old.';

-- after the functions

-- A partial copy, or the heartbeat of an earlier schema, may have left a record of another pause.
delete from holdfast.promotion;
