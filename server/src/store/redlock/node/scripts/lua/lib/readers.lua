-- Read locks. The lock key holds a header that starts with "~", then one line "value expiry" per reader, with the
-- expiry in node time. The key lasts as long as its last reader, so it blocks writers at servers of every version.
--
-- Lines are padded to a fixed width and edited in place. A sorted set, ordered by member, indexes them:
--   "vVALUE EXPIRY OFFSET"  finds a reader
--   "eEXPIRY VALUE OFFSET"  finds the expired readers and the last one to expire
--   "fOFFSET"               is a blank line to reuse
-- The lock key is the source of truth. One that 0.2.0 stored has another header, which invalidates the index.
--#include lib/masks
local READER_INDEX, INDEXED_HEADER, LINE_BYTES = '\0r', '~indexed\n', 68

-- Tests for the "~" that starts both a read lock's text and a value that requests one.
local function isShared(text) return type(text) == 'string' and string.byte(text) == 126 end

-- Returns "hash:" of a requested value "~hash:token".
local function secretPrefix(value) return sub(value, 2, 34) end

-- Works like GET, but returns only the start of a read lock.
local function readLock(key)
  local start = pcall('GETRANGE', key, '0', LAST_VALUE_BYTE)
  if isShared(start) or (#start > 0 and #start <= tonumber(LAST_VALUE_BYTE)) then return start end
  return pcall('GET', key)
end

local function padded(text) return text .. string.rep('\n', LINE_BYTES - #text) end

local function indexEntries(value, expiry, offset)
  return 'v' .. value .. ' ' .. expiry .. ' ' .. offset, 'e' .. expiry .. ' ' .. value .. ' ' .. offset
end

local function indexReader(key, value, expiry, offset)
  local byValue, byExpiry = indexEntries(value, expiry, offset)
  call('ZADD', key .. READER_INDEX, '0', byValue, '0', byExpiry)
end

-- Rebuilds the index of a read lock unless it is valid. Returns false if there is no reader to index.
local function ensureIndex(key, current)
  if not isShared(current) then return false end
  local index = key .. READER_INDEX
  if sub(current, 1, #INDEXED_HEADER) == INDEXED_HEADER and call('TYPE', index).ok == 'zset' then return true end
  local lines = {}
  for value, expiry in string.gmatch(call('GET', key), '(%x+:%d+) (%d+)\n') do
    if tonumber(expiry) > now and #value + #expiry + 2 <= LINE_BYTES then
      if #lines == 0 then call('DEL', index) end
      indexReader(key, value, expiry, #INDEXED_HEADER + #lines * LINE_BYTES)
      lines[#lines + 1] = padded(value .. ' ' .. expiry)
    end
  end
  if #lines == 0 then return false end
  call('SET', key, INDEXED_HEADER .. table.concat(lines), 'KEEPTTL')
  call('PEXPIRE', index, math.max(call('PTTL', key), 1000))
  return true
end

-- Returns the unexpired reader with one of the values. "hash:" matches any token of that secret. Needs a valid index.
local function findReader(key, values)
  for _, wanted in ipairs(type(values) == 'string' and { values } or values) do
    local prefix = '[v' .. wanted .. (sub(wanted, -1) == ':' and '' or ' ')
    for _, entry in ipairs(call('ZRANGEBYLEX', key .. READER_INDEX, prefix, prefix .. '~')) do
      local value, expiry, offset = string.match(entry, '^v(%S+) (%d+) (%d+)$')
      if tonumber(expiry) > now then return { value = value, expiry = expiry, offset = offset } end
    end
  end
end

local function countReaders(key)
  return call('ZLEXCOUNT', key .. READER_INDEX, format('[e%016.0f~', now), '(f')
end

-- ZREM comes first: Redis stops enforcing maxmemory on a script after its first write, so a full node still releases.
local function removeReader(key, reader)
  call('ZREM', key .. READER_INDEX, indexEntries(reader.value, reader.expiry, reader.offset))
  call('ZADD', key .. READER_INDEX, '0', 'f' .. reader.offset)
  call('SETRANGE', key, reader.offset, padded(''))
end

-- Ends every change: removes expired readers and sets both keys to expire with the last reader.
-- Returns false if no reader is left, in which case the lock is free.
local function settleReaders(key)
  local index = key .. READER_INDEX
  local last = call('ZREVRANGEBYLEX', index, '(f', '[e', 'LIMIT', '0', '1')[1]
  local latest = last and tonumber(string.match(last, '%d+')) or 0
  if latest <= now then
    call('UNLINK', key, index)
    return false
  end
  for _, entry in ipairs(call('ZRANGEBYLEX', index, '[e', format('[e%016.0f~', now), 'LIMIT', '0', '64')) do
    local expiry, value, offset = string.match(entry, '^e(%d+) (%S+) (%d+)$')
    removeReader(key, { value = value, expiry = expiry, offset = offset })
  end
  local px = format('%.0f', math.ceil((latest - now) / 1000))
  call('PEXPIRE', index, px)
  call('PEXPIRE', key, px)
  return true
end

local function writeReader(key, value, expiryUs, offset)
  local expiry = format('%016.0f', expiryUs)
  call('SETRANGE', key, offset, padded(value .. ' ' .. expiry))
  indexReader(key, value, expiry, offset)
  settleReaders(key)
  accepted = true
  return OK
end

-- Adds a reader and returns the vote. "isIndexed" is the result of ensureIndex.
local function addReader(key, isIndexed, value, px)
  local index = key .. READER_INDEX
  -- The empty APPEND changes nothing, but a full node refuses it.
  local size = isIndexed and pcall('APPEND', key, '') or pcall('SET', key, INDEXED_HEADER, 'PX', '1000')
  if type(size) == 'table' and size.err then return fault(size) end
  if not isIndexed then
    call('UNLINK', index)
    size = #INDEXED_HEADER
  end
  local blank = isIndexed and call('ZRANGEBYLEX', index, '[f', '(g', 'LIMIT', '0', '1')[1]
  if blank then call('ZREM', index, blank) end
  return writeReader(key, value, now + tonumber(px) * 1000, blank and sub(blank, 2) or size)
end

local function hasMaskedReader(key, value, presented)
  return findReader(key, masksOf(value)) or findReader(key, masksOf(presented or {}))
end

-- Extends the reader that has "value" or one of "presented", and stores it under "value".
local function extendReader(key, current, value, px, presented)
  if not ensureIndex(key, current) then return missing(key) end
  local reader = findReader(key, value) or (presented and findReader(key, presented))
  if not reader then return hasMaskedReader(key, value, presented) and MASKED or missing(key) end
  call('ZREM', key .. READER_INDEX, indexEntries(reader.value, reader.expiry, reader.offset))
  return writeReader(key, value, math.max(tonumber(reader.expiry), now + tonumber(px) * 1000), reader.offset)
end
