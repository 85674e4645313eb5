-- The part of release.lua for contention, readers, tombstones and errors.
--#include lib/details
--#include lib/waiters
--#include lib/readers

local function matches(current, value)
  return current == value or (sub(value, -1) == ':' and sub(current, 1, #value) == value)
end

local function matchesAny(current, values)
  if type(values) == 'string' then return matches(current, values) end
  for i = 1, #values do
    if matches(current, values[i]) then return true end
  end
  return false
end

-- Raises the ballot above the token, so that a delayed acquire or repair cannot bring the lease back.
local function writeTombstone(key, token)
  local ballotKey = key .. BALLOT
  local before = pcall('GET', ballotKey)
  if type(before) == 'table' then return fault(before) end
  local raised = math.min(token + 1, now + WINDOW_US)
  if raised > (tonumber(before) or 0) then
    -- The expiry comes first: Redis stops enforcing maxmemory on a script after its first write.
    pcall('PEXPIRE', ballotKey, BALLOT_PX)
    local set = pcall('SET', ballotKey, format('%.0f', raised), 'PX', BALLOT_PX)
    if set.err then return fault(set) end
  end
  return GONE
end

-- Removes a reader. The last reader frees the lock.
local function releaseReader(key, current, values, tombstone, waits)
  local function nextReader() return findReader(key, values) or findReader(key, masksOf(values)) end
  local reader = ensureIndex(key, current) and nextReader()
  if not reader then return tombstone > 0 and writeTombstone(key, tombstone) or GONE end
  while reader do
    removeReader(key, reader)
    pcall('DEL', metadataKey(key, reader.value))
    reader = nextReader()
  end
  if settleReaders(key) then return RELEASED end
  return announceRelease(key, waits) and RELEASED_WITH_WAITERS or RELEASED
end

local function release(key, values, tombstone, waits)
  local current = readLock(key)
  if current then
    if type(current) == 'table' then return fault(current) end
    if isShared(current) then return releaseReader(key, current, values, tombstone, waits) end
    if matchesAny(current, values) or (isMask(current) and matchesAny(current, masksOf(values))) then
      local deleted = pcall('DEL', key, metadataKey(key, current))
      if type(deleted) == 'table' then return fault(deleted) end
      return announceRelease(key, waits) and RELEASED_WITH_WAITERS or RELEASED
    end
  end
  if tombstone > 0 then return writeTombstone(key, tombstone) end
  return GONE
end
