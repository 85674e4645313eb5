-- Deletes a lock that outlasts both "longerThanMs" and every lease that this node has accepted.
-- A negative "longerThanMs" deletes any lock. An infinite one only reads the lock.
--#include lib/batch
--#include lib/details
--#include lib/waiters

local DELETED, KEPT = 'd', 'k'

-- Returns a key's text, and whether the key holds another data type.
local function read(key)
  local current = pcall('GET', key)
  if type(current) ~= 'table' then return current, false end
  if string.match(current.err, '^%-?(%u+)') ~= 'WRONGTYPE' then error(current) end
  return '', true
end

local function report(vote, value, remainingMs)
  detail(value)
  detail(remainingMs)
  return vote
end

local function forget(key, longerThanMs)
  local current, isWrongType = read(key)
  if longerThanMs == math.huge then return current and report(KEPT, current, call('PTTL', key)) or GONE end
  local _, isWrongBallotType = read(key .. BALLOT)
  if isWrongBallotType then call('DEL', key .. BALLOT) end
  if not current then return isWrongBallotType and report(DELETED, '', -1) or GONE end
  local remainingMs = call('PTTL', key)
  local limitMs = longerThanMs < 0 and longerThanMs or math.max(longerThanMs, (latestExpiry - now) / 1000)
  local outlasts = remainingMs == -1 or remainingMs > limitMs
  -- After the clock was set back, a live lease also seems too long, so it is only shortened. A read lock, which begins
  -- with "~", stays as it is, because its readers have expiries of their own.
  if outlasts and limitMs > 0 and remainingMs > 0 and remainingMs <= (latestExpiry - clock) / 1000 then
    outlasts = false
    if not isWrongType and sub(current, 1, 1) ~= '~' then
      remainingMs = math.ceil(limitMs)
      call('PEXPIRE', key, format('%.0f', remainingMs))
    end
  end
  -- A key of another type blocks every request. In same-key mode it may be application data, so it takes force.
  if isWrongType then outlasts = not SAME_KEY_MODE or longerThanMs < 0 end
  if outlasts then
    local deleted = pcall('DEL', key)
    if type(deleted) == 'table' then return fault(deleted) end
    announceRelease(key, false)
  end
  return report(outlasts and DELETED or KEPT, current, remainingMs)
end

for i = 1, #entries, 2 do votes[#votes + 1] = forget(entries[i], entries[i + 1]) end

--#include lib/batch-reply
