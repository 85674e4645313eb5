-- needs-server: 29
-- functions: 8724543bfa3eef2b
-- Refuses the servers that know no schema from 29 on, and drops the functions that only they called.
-- Lets a record have its own retention period.
-- Lets jobs be retired, rerun and listed with their newest ticks.

drop function if exists holdfast.pulse, holdfast.adopt, holdfast.adopt_shared;
