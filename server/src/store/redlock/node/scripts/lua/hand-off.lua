-- Passes a lock from its holder, whose values are "from", to the next waiter under the token rules of a grant.
--#include lib/batch
--#include lib/details
--#include lib/require-member
--#include lib/ballot
--#include lib/read-waiters
--#include lib/among
--#include lib/masks

local SWAPPED, SWAPPED_WITH_WAITERS, CREATED, CREATED_WITH_WAITERS = 's', 'S', 'f', 'F'

local function othersWait(key)
  -- Clients of other libraries do not register as waiters, so one may always be waiting.
  if SAME_KEY_MODE then return true end
  return anyWaiters and #otherWaiters(key) > 0
end

local function handOff(key, value, px, token, from, metadata, retires)
  if retires ~= '' then
    local set = pcall('SET', key .. RETIRED .. retires, '1', 'PX', RETIRED_PX)
    if set.err then return fault(set) end
  end
  local current = pcall('GET', key)
  if type(current) == 'table' then return fault(current) end
  if current and not among(current, from) then
    if not isMask(current) then return HELD end
    if not among(current, masksOf(from)) then return MASKED end
  end
  local t = tonumber(token)
  if t > maxToken then return TOKEN_AHEAD end
  if t < minToken then return TOKEN_BEHIND end
  local ballot = raiseBallot(key, token)
  if ballot then
    if type(ballot) == 'table' then return fault(ballot) end
    detail(ballot)
    return TOKEN_LOW
  end
  local set = pcall('SET', key, value, 'PX', px)
  if set.err then return fault(set) end
  if current then pcall('DEL', metadataKey(key, current)) end
  if metadata ~= '' then pcall('SET', metadataKey(key, value), metadata, 'PX', px) end
  accepted = true
  if othersWait(key) then return current and SWAPPED_WITH_WAITERS or CREATED_WITH_WAITERS end
  return current and SWAPPED or CREATED
end

for i = 1, #entries, 7 do votes[#votes + 1] = handOff(unpack(entries, i, i + 6)) end

--#include lib/record-grant
--#include lib/batch-reply
