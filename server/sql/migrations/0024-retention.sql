-- needs-server: 1
-- Keeps idempotency records for the longest retention period of any server. Takes no lock that waits for a dump.

create table if not exists holdfast.retentions (
  period_ms double precision not null,
  seen_at timestamptz not null,
  primary key (period_ms, seen_at)
);

comment on table holdfast.retentions is 'The values of --intents-keep that servers used lately. The greatest applies.';
