-- Releases leases and aborts failed acquires, whether or not this node has a vote. The fields of an entry are:
--   key        the lock key
--   values     the value to delete, or an array of them; "hash:" matches any token of that secret
--   tombstone  a token to refuse from now on if none of the values is found, or 0
--   waits      1 if the server waits to take the lock again, otherwise 0
--   retires    the id of a lock key to refuse from now on, or ''
--#include lib/batch

local RELEASED, RELEASED_WITH_WAITERS = 'r', 'w'
-- Defined on first use, as in acquire.lua.
local slowPath

for i = 1, #entries, 5 do
  local key, values, tombstone, waits, retires = unpack(entries, i, i + 4)
  -- A node that is out of memory still releases the lock.
  if retires ~= '' then pcall('SET', key .. RETIRED .. retires, '1', 'PX', RETIRED_PX) end
  local vote
  -- Fast path: the lock has the only given value and no server waits.
  if waits == 0 and not anyWaiters and pcall('GETRANGE', key, '0', LAST_VALUE_BYTE) == values
    and type(pcall('DEL', key, metadataKey(key, values))) == 'number' then
    vote = RELEASED
  else
    if not slowPath then
      --#include release-slow-path
      slowPath = release
    end
    vote = slowPath(key, values, tombstone, waits == 1)
  end
  votes[#votes + 1] = vote
end

--#include lib/batch-reply
