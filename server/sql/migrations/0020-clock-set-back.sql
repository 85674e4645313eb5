-- needs-server: 1
-- Keeps the whole pause if the old primary's clock was set back. The argument is in docs/internals/postgres.md.

alter table holdfast.commits add column if not exists set_back_at timestamptz;

comment on column holdfast.commits.set_back_at is 'When a call last found the clock set back, by the clock as it was.';

-- after the functions

create or replace trigger keep_whole_pause before insert on holdfast.promotion
  for each row execute function holdfast.keep_whole_pause();

-- The trigger must also fire for a role whose session_replication_role is replica.
alter table holdfast.promotion enable always trigger keep_whole_pause;
