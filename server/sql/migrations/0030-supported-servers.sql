-- needs-server: 29
-- functions: d79f13487a1e178e
-- Refuses the servers that know no schema from 29 on, and drops the functions that only they called.
-- Lets a record have its own retention period.

drop function if exists holdfast.pulse, holdfast.adopt, holdfast.adopt_shared;
