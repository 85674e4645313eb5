-- needs-server: 1
-- Lets a pause follow a corrected clock. Takes no lock that waits for a dump.

comment on table holdfast.leases is
  'One row for each name that was leased lately. The name is taken while expires_at lies ahead.';

create table if not exists holdfast.token_bound (
  id boolean primary key default true check (id),
  until timestamptz not null
);

comment on table holdfast.token_bound is
  'The latest time in a token that a trusted failover may have lost. A corrected clock ends no pause before it.';

-- after the functions

-- Earlier versions kept the bound only as the end of the pause. Servers that can have set it count their commits.
insert into holdfast.token_bound (until)
  select resumes_at from holdfast.state
  where resumes_at > holdfast.pause_end(longest_ms) and exists (select from holdfast.commits where lane > 0)
  on conflict do nothing;

-- A running dump can hold a lock on the view. No server reads the view, so the upgrade then goes on without this change.
do $do$
begin
  perform holdfast.update_view();
exception when lock_not_available then
  -- Servers know this code. They take other warnings for a commit in doubt.
  raise warning 'view not updated: holdfast.locks is in use; run "select holdfast.update_view()" later'
    using errcode = '01H01';
end
$do$;
