-- One step of copying the locks to a quarantined node. copy-steps.ts describes the input and the result, both JSON.
-- coordinator/copy/README.md has the safety argument, whose claims the comments below quote.
--
-- Inherited names:
--   script-texts.ts  every *_KEY, TAG_END, LOCK_PATTERN, WINDOW_US, BALLOT_PX
--   lib/prelude      clock, clockText, now, membership, latestExpiry, status, BALLOT, RETIRED, call, pcall, sub, find, format
--   lib/lock-values  LAST_VALUE_BYTE, metadataKey
--   lib/readers      READER_INDEX, LINE_BYTES, isShared, ensureIndex, and from lib/masks isMask and masksOf
--#include lib/lock-values
--#include lib/readers
local expectedMembership, input = ARGV[1], cjson.decode(ARGV[2])
local tag = string.match(membership, ' (.+)$')

local TURN_US, OWN_VALUES_PX, PAGE_KEYS = 2e6, 4000, 5000
-- A read ends after the lock that exhausts its budget. A lock is copied in one piece, so its size has a limit too.
local LEASES_PER_READ, MAX_READERS = 1000, 5000
-- Half the lifetime of a ballot, so that none above a copy's floor has expired while that floor counts.
local FLOOR_VALID_US = BALLOT_PX * 1000 / 2
local HASH_DIGITS = 32
local VALUE = string.rep('%x', HASH_DIGITS) .. ':%d+'
local EXCLUSIVE, READER = '^' .. VALUE .. '$', '(' .. VALUE .. ') (%d+)\n'

local function digits(number) return format('%.0f', number) end
local function unlessEmpty(list) return list[1] and list end
local function tokenOf(lease) return tonumber(sub(lease.value, HASH_DIGITS + #':' + 1)) end
-- Reads what the copies to the node's current tag have stored.
local function state(field) return call('HGET', COPY_KEY, 'tag') == tag and call('HGET', COPY_KEY, field) end
local function ballotOf(key) return tonumber(call('GET', key .. BALLOT)) or 0 end

-- Returns the text of a lock, or nil if the key is absent or has another program's data.
local function lockText(key)
  local text = pcall('GETRANGE', key, '0', LAST_VALUE_BYTE)
  if type(text) == 'table' then
    if not find(text.err, 'WRONGTYPE', 1, true) then error(text) end
    return nil
  end
  if isShared(text) then text = call('GET', key) end
  return find(text, isShared(text) and READER or EXCLUSIVE) and text
end

local function currentCopier()
  return math.abs(clock - (tonumber(state('renewed')) or 0)) < TURN_US and state('copier')
end

local steps = {}

-- A tag takes copies for one quarantine only. Otherwise a cluster with a wrong address could overwrite a complete copy.
function steps.begin()
  local quarantine = state('quarantine')
  if quarantine and quarantine ~= input.quarantine then return { refusal = 'claimed' } end
  -- A server may take the turn from its own earlier attempt, whose late calls are then refused.
  local server = string.match(input.copier, '%S+')
  if string.match(currentCopier() or server, '%S+') ~= server then return { refusal = 'turn' } end
  call('HSET', SERVER_TTLS_KEY, digits(input.maxTtlMs), clockText)
  if not quarantine then call('DEL', COPY_KEY) end
  call('HSET', COPY_KEY, 'tag', tag, 'quarantine', input.quarantine, 'copier', input.copier, 'renewed', clockText)
  return {}
end

-- Another cluster's locks can match this cluster's key template, and a copy would then delete them.
function steps.survey()
  local ownPrefix = string.match(MEMBERSHIP_KEY, '^.*%z')
  local cursor, keys = unpack(call('SCAN', input.cursor, 'MATCH', 'holdfast\0*\0*', 'COUNT', PAGE_KEYS))
  for _, key in ipairs(keys) do
    if sub(key, 1, #ownPrefix) ~= ownPrefix then return { refusal = 'neighbour' } end
  end
  return { cursor = cursor }
end

-- Lists every taken lock ("No lease is missed"), and every ballot that the window does not replace ("Tokens rise").
function steps.scan()
  local cursor, found = unpack(call('SCAN', input.cursor, 'MATCH', LOCK_PATTERN .. '*', 'COUNT', PAGE_KEYS))
  local keys, retired = {}, {}
  for _, key in ipairs(found) do
    local at = find(key, '\0', 1, true) or #key + 1
    local lock, suffix = sub(key, 1, at - 1), sub(key, at)
    if suffix == '' or (suffix == BALLOT and ballotOf(lock) > input.oldestUs) then
      keys[#keys + 1] = lock
    elseif suffix ~= READER_INDEX and sub(suffix, 1, #RETIRED) == RETIRED and sub(key, 1, at) ~= 'holdfast\0' then
      retired[#retired + 1] = { key = key, leftMs = math.max(1, call('PTTL', key)) }
    end
  end
  return { cursor = cursor, keys = unlessEmpty(keys), retired = unlessEmpty(retired) }
end

-- A voter knows every token within its window. After a copy by its own cluster, it also knows those since that copy's
-- window, until their ballots may expire.
local function ballotFloor()
  local floor, founded = tonumber(state('floor')), string.match(call('GET', RECORD_KEY) or '', '^%d+ ')
  local isValid = floor and string.match(state('quarantine'), '^%d+ ') == founded and now < floor + FLOOR_VALID_US
  return digits(math.min(isValid and floor or now, now - WINDOW_US))
end

-- Returns the leases and masks of a lock, and the cost of reading them.
local function leasesOf(key)
  local text, leases = lockText(key), {}
  -- No lease outlasts the expiry bound. A key that does is stuck, which must not spread.
  local function add(value, leftMs)
    leases[#leases + 1] = {
      value = value,
      leftMs = math.max(1, math.ceil(math.min(leftMs, (latestExpiry - now) / 1000))),
      isShared = isShared(text),
      metadata = call('GET', metadataKey(key, value)) or nil
    }
  end
  if isShared(text) then
    for value, expiry in string.gmatch(text, READER) do
      if tonumber(expiry) > now then add(value, (expiry - now) / 1000) end
      if #leases > MAX_READERS then break end
    end
  elseif text then
    local leftMs = call('PTTL', key)
    add(text, leftMs == -1 and math.huge or leftMs)
  end
  -- Blank and expired lines take time too.
  return leases, math.ceil(#(text or '') / LINE_BYTES)
end

-- The ballot and its floor show whether this node may have seen a lease end ("No lease returns after a successor").
function steps.read()
  local locks, floor, budget = {}, ballotFloor(), LEASES_PER_READ
  for i, key in ipairs(input.keys) do
    local leases, cost = leasesOf(key)
    if #leases > MAX_READERS then return { refusal = 'readers' } end
    locks[i] = { ballot = digits(ballotOf(key)), floor = floor, leases = unlessEmpty(leases) }
    budget = budget - cost
    if budget <= 0 then break end
  end
  return { locks = locks }
end

-- Another cluster can arrive at any time. So a write replaces only the values that were here before the survey, or that
-- a copy has written.
local function noteOwn(locks)
  for _, lock in ipairs(locks) do
    for _, lease in ipairs(lock.leases or {}) do call('SADD', OWN_VALUES_KEY, lease.value) end
  end
  call('PEXPIRE', OWN_VALUES_KEY, OWN_VALUES_PX)
end

function steps.note()
  if currentCopier() ~= input.copier then return { refusal = 'turn' } end
  call('HSET', COPY_KEY, 'renewed', clockText)
  local result = steps.read()
  noteOwn(result.locks or {})
  return result
end

-- Checks all locks before the first is written ("Stalls and restarts only fail the copy").
local function refusalOf(locks)
  local budget = 2 * MAX_READERS
  for _, lock in ipairs(locks) do
    if lock.ballot > now + WINDOW_US then return 'ballot' end
    local stored, cost = leasesOf(lock.key)
    if #stored > MAX_READERS or budget <= 0 then return 'readers' end
    budget = budget - cost
    for _, lease in ipairs(stored) do
      if call('SISMEMBER', OWN_VALUES_KEY, lease.value) == 0 then return 'neighbour' end
    end
  end
end

-- A release that has overtaken the copy has left a ballot just above its token. So can the next reader of a read lock.
local function maskIfReleased(lease, ballot)
  if lease and not lease.isShared and not isMask(lease.value) and ballot == tokenOf(lease) + 1 then
    lease.value, lease.metadata = masksOf(lease.value)[1], nil
  end
end

-- Leaves out the readers that this node no longer has: their release may have arrived since the sources were read.
-- Tokens identify them, because a resume or a mask changes the value. An exclusive mask may stand for any reader.
local function withoutDepartedReaders(lock)
  local isStored, remaining = {}, {}
  for _, lease in ipairs((leasesOf(lock.key))) do
    if not lease.isShared then return lock.leases end
    isStored[tokenOf(lease)] = true
  end
  for _, lease in ipairs(lock.leases) do
    if not lease.isShared or isStored[tokenOf(lease)] then remaining[#remaining + 1] = lease end
  end
  return remaining
end

-- Replaces a lock with one command, so that an error cannot leave it free. Returns its expiry, and that of its masks.
local function writeLock(key, leases)
  local lines, px, maskPx = { '~\n' }, 0, 0
  for i, lease in ipairs(leases) do
    px = math.max(px, lease.leftMs)
    if isMask(lease.value) then maskPx = math.max(maskPx, lease.leftMs) end
    if lease.isShared then lines[i + 1] = format('%s %016.0f\n', lease.value, now + lease.leftMs * 1000) end
    if lease.metadata then call('SET', metadataKey(key, lease.value), lease.metadata, 'PX', digits(lease.leftMs)) end
  end
  if leases[1] then
    local text = leases[1].isShared and table.concat(lines) or leases[1].value
    call('SET', key, text, 'PX', digits(px))
    ensureIndex(key, text)
  elseif lockText(key) then
    call('UNLINK', key, key .. READER_INDEX)
  end
  return px, maskPx
end

-- A complete copy has replaced every lock, and only a copy can write a lock to a node without a record. So what the
-- copies to this tag have written bounds all expiries. A higher bound may come from a wrong clock. Until the copy is
-- complete, it still protects the older locks from "forget".
local function updateExpiryBound(longestPx, isComplete)
  local accepted = longestPx > 0
  --#include lib/record-expiry
  local written = math.max(tonumber(state('expiry')) or 0, now + math.floor(longestPx * 1000 * EXPIRY_SPARE))
  call('HSET', COPY_KEY, 'expiry', digits(written))
  if isComplete and written < latestExpiry then call('SET', LATEST_EXPIRY_KEY, digits(written)) end
end

-- Blocks each name as long as any source does ("No lease is missed"), and never lowers a ballot ("Tokens rise").
function steps.write()
  local locks = input.locks or {}
  local refusal = currentCopier() ~= input.copier and 'turn' or refusalOf(locks)
  if refusal then return { refusal = refusal } end
  call('HSET', COPY_KEY, 'renewed', clockText)
  local longestPx, masksUntil = 0, tonumber(state('masks')) or 0
  for _, lock in ipairs(locks) do
    local ballot = ballotOf(lock.key)
    if input.isRecheck then lock.leases = withoutDepartedReaders(lock) end
    maskIfReleased(lock.leases[1], ballot)
    if lock.ballot > ballot then call('SET', lock.key .. BALLOT, digits(lock.ballot), 'PX', BALLOT_PX) end
    local px, maskPx = writeLock(lock.key, lock.leases)
    longestPx, masksUntil = math.max(longestPx, px), math.max(masksUntil, clock + maskPx * 1000)
  end
  for _, retired in ipairs(input.retired or {}) do call('SET', retired.key, '1', 'NX', 'PX', digits(retired.leftMs)) end
  if masksUntil > clock then call('HSET', COPY_KEY, 'masks', digits(masksUntil)) end
  if input.floorUs then call('HSET', COPY_KEY, 'floor', digits(input.floorUs)) end
  updateExpiryBound(longestPx, input.floorUs ~= nil)
  if input.floorUs then call('UNLINK', OWN_VALUES_KEY) else noteOwn(locks) end
  return {}
end

-- The stamp proves that a source has the record in which the target has no vote, and that no node has restarted.
local hasStamp = membership == expectedMembership and sub(membership, -#TAG_END) == TAG_END
return { status(), cjson.encode(hasStamp and steps[input.step]() or { refusal = 'stamp' }) }
