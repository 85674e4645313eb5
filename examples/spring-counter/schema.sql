create table counter (name text primary key, total bigint not null);
-- A write that forgets the guard now fails.
select holdfast_guard.require_guard('counter');
