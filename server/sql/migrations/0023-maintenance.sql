-- needs-server: 1
-- functions: bd94477d6f7f424b

comment on table holdfast.leases is
  'One row for each name that was leased lately. The name is taken while expires_at lies ahead.';
