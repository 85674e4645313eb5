-- Restores a lease that a quorum has just confirmed but this node lacks, until the node time "notAfter".
-- Refuses if the ballot has changed since the node voted MISSING with "expectedBallot".
--#include lib/batch
--#include lib/details
--#include lib/require-member
--#include lib/readers

-- Tests for a reader with this token under any hash. Its metadata saves the search in all other cases.
local function hasReader(key, token)
  local digits = format('%.0f', token)
  return call('EXISTS', key .. METADATA .. digits) == 1 and find(call('GET', key), ':' .. digits .. ' ', 1, true)
end

local function repair(key, value, token, expectedBallot, notAfter, metadata)
  local current = readLock(key)
  if type(current) == 'table' then return fault(current) end
  local ballot = pcall('GET', key .. BALLOT)
  if type(ballot) == 'table' then return fault(ballot) end
  local px = math.floor((notAfter - now) / 1000)
  if current and not (isShared(value) and isShared(current)) then return REFUSED end
  local isIndexed = ensureIndex(key, current)
  if isIndexed and findReader(key, secretPrefix(value)) then return REFUSED end
  -- The lease has moved to another key here. With both values, this node would vote for two moves of the lease.
  if isIndexed and hasReader(key, token) then return REFUSED end
  if (ballot or '') ~= expectedBallot or px < 1 then return REFUSED end
  if token > (tonumber(ballot) or 0) then
    local raised = pcall('SET', key .. BALLOT, format('%.0f', token), 'PX', BALLOT_PX)
    if raised.err then return fault(raised) end
  end
  if isShared(value) then
    local vote = addReader(key, isIndexed, sub(value, 2), px)
    if vote ~= OK then return vote end
  else
    local set = pcall('SET', key, value, 'NX', 'PX', format('%.0f', px))
    if set.err then return fault(set) end
  end
  if metadata ~= '' then pcall('SET', key .. METADATA .. format('%.0f', token), metadata, 'PX', px) end
  accepted, longestPx = true, math.max(longestPx, px)
  return OK
end

for i = 1, #entries, 6 do votes[#votes + 1] = repair(unpack(entries, i, i + 5)) end

--#include lib/record-expiry
--#include lib/batch-reply
