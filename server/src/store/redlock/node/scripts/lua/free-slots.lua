-- Reports the slots of a semaphore that this server could take, as one "1" or "0" per slot. The fields of an entry are:
--   key      the semaphore's key; a slot's key has the slot number after the byte 1
--   limit    the number of slots
--   waiting  for each slot, since when the server waits; empty if it does not wait
-- If no slot is free, a waiting server is registered for all of them. A server that does not wait also sees the slots
-- that are reserved for another, because that one may have stopped waiting.
--#include lib/batch
--#include lib/details
--#include lib/require-member
--#include lib/waiters

local function freeSlots(key, limit, waiting)
  local head, tail = string.match(key, '^(.*\1)(.*)$')
  local keys, flags, anyFree = {}, {}, false
  for i = 1, limit do keys[i] = format('%s%d%s', head, i - 1, tail) end
  local locks = call('MGET', unpack(keys))
  for i = 1, limit do
    local isFree = not locks[i]
    if isFree and waiting[i] and anyWaiters and call('EXISTS', keys[i] .. PRECEDENCE) == 1 then
      isFree = not anyEarlier(otherWaiters(keys[i]), waiting[i])
    end
    flags[i], anyFree = isFree and '1' or '0', anyFree or isFree
  end
  if not anyFree then
    for i, since in ipairs(waiting) do saveWaiters(keys[i], otherWaiters(keys[i]), since) end
  end
  detail(table.concat(flags))
  return OK
end

for i = 1, #entries, 3 do votes[#votes + 1] = freeSlots(unpack(entries, i, i + 2)) end

--#include lib/batch-reply
