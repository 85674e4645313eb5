-- needs-server: 1
-- functions: 07b7b4a3a5a77dd6

comment on table holdfast.leases is
  'One row for each name that was leased lately. The name is taken while expires_at lies ahead.';
