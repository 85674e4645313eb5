-- needs-server: 29
-- functions: 0ac0db577660daad
-- Refuses the servers that know no schema from 29 on, and drops the functions that only they called.
-- Lets a record have its own retention period.
-- Lets jobs be retired, rerun and listed with their newest ticks.

drop function if exists holdfast.pulse, holdfast.adopt, holdfast.adopt_shared;
