-- needs-server: 1
-- Remembers the keys of released unary locks, so that no server grants a delayed request for one.

create unlogged table if not exists holdfast.released_keys (
  id uuid primary key,
  until timestamptz not null
);

comment on table holdfast.released_keys is 'The ids of lock keys that were released recently. Emptied by a crash.';

create index if not exists released_keys_by_expiry on holdfast.released_keys (until);
