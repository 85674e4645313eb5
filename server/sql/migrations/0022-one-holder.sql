-- needs-server: 1
-- Makes every function follow the rules in README.md. The argument is in docs/internals/postgres.md.

alter table holdfast.state add column if not exists replaced_at timestamptz;
comment on column holdfast.state.replaced_at is 'When the identity last changed.';

-- after the functions

create or replace trigger note_replacement before update on holdfast.state
  for each row when (old.identity <> new.identity) execute function holdfast.note_replacement();

-- The trigger must also fire for a role whose session_replication_role is replica.
alter table holdfast.state enable always trigger note_replacement;
