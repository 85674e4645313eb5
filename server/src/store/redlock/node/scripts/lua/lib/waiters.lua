-- Writes wait markers. While a lock has one, its releases are published, and its holder's server limits its turn.
--#include lib/read-waiters

local MAX_WAITERS = 32
-- The node-wide flag outlasts every lock's waiter list.
local WAITERS_PX, ANY_WAITERS_PX = '1000', '2000'
-- The stored format of a waiter's marker has a rank. Every marker gets the last one, 2^53 - 1.
local LAST_RANK = '9007199254740991'

-- Stores a lock's waiter list: the given lines, to which it adds the calling server's if that waits.
local function saveWaiters(key, lines, waits)
  if waits then table.insert(lines, 1, format('%s %s %.0f\n', server, LAST_RANK, now)) end
  if #lines == 0 then return pcall('DEL', key .. WAITERS) end
  pcall('SET', key .. WAITERS, table.concat(lines, '', 1, math.min(#lines, MAX_WAITERS)), 'PX', WAITERS_PX)
  -- Renew the flag once per call.
  if anyWaiters == 'renewed' then return end
  pcall('SET', ANY_WAITERS_KEY, '1', 'PX', ANY_WAITERS_PX)
  anyWaiters = 'renewed'
end

-- If other servers wait for a lock that is now free, notifies them and returns true.
local function announceRelease(key, waits)
  if not anyWaiters and not waits then return false end
  local others = otherWaiters(key)
  local isWanted = #others > 0
  saveWaiters(key, others, waits)
  if isWanted then pcall('PUBLISH', HINTS_CHANNEL, 'r' .. key) end
  return isWanted
end
