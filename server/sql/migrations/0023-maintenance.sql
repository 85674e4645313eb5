-- needs-server: 1
-- functions: ad5e08e09f3d9cdd

comment on table holdfast.leases is
  'One row for each name that was leased lately. The name is taken while expires_at lies ahead.';
