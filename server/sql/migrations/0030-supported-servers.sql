-- needs-server: 29
-- functions: 77364b4dfebb1fae
-- Refuses the servers that know no schema from 29 on, and drops the functions that only they called.

drop function if exists holdfast.pulse, holdfast.adopt, holdfast.adopt_shared;
