-- needs-server: 1
-- Servers that stop or fall silent during a failover. The argument is in docs/internals/postgres.md.

comment on table holdfast.commits is
  'Counts the synchronous commits of servers with --postgres-lossless-failover. Every server tests commits in lane 0.';

alter table holdfast.servers add column if not exists trusts_failover boolean not null default false;
alter table holdfast.promotion add column if not exists tokens_until timestamptz;

comment on column holdfast.servers.trusts_failover is 'Whether the server has --postgres-trusted-failover.';
comment on column holdfast.promotion.tokens_until is 'The latest time that the old primary can have put into a token.';

-- after the functions

create or replace trigger keep_witness before delete on holdfast.servers
  for each row execute function holdfast.keep_witness();

-- The trigger must also fire for a role whose session_replication_role is replica.
alter table holdfast.servers enable always trigger keep_witness;
