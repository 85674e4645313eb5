-- needs-server: 1
-- Stores each reader's holder details, and finds readers by index so that no call visits all readers of a resource.
-- The indexes do not share the primary key's prefix, so that each statement in readers.sql can use only one of them.

alter table holdfast.shares
  add column if not exists lease_id text,
  add column if not exists session_id text,
  add column if not exists client_name text,
  add column if not exists ttl_ms double precision,
  add column if not exists granted_at timestamptz;

create index if not exists shares_by_hash on holdfast.shares (hash);
create index if not exists shares_by_expiry on holdfast.shares ((array[namespace, name]), expires_at);
