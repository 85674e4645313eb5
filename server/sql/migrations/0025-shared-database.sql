-- needs-server: 1
-- functions: 2e0b8a20724a7fc1
-- Keeps the backups of a shared database working. Waits for a running vacuum, but for neither a dump nor the servers.

-- Vacuum locks a table exclusively to truncate it. A standby replays that lock, and cancels a dump that holds the table.
do $do$
declare
  name text;
begin
  foreach name in array '{migrations, leases, floors, state, shares, lock_keys, intents, servers, commits, promotion,
    token_bound, retentions}'::text[]
  loop
    execute format('alter table holdfast.%I set (vacuum_truncate = false, toast.vacuum_truncate = false)', name);
  end loop;
end
$do$;

-- This overload kept "pg_restore --clean" from dropping holdfast.state. A restored dump of schema 24 brings it back.
drop function if exists holdfast.track_promotion(holdfast.state, text, text, text, boolean, boolean);
