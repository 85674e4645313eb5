-- Runs one SCAN step for lock keys that start with a prefix. The details are the next cursor, a count and the keys.
--#include lib/batch
--#include lib/details
--#include lib/require-member

local function isLock(key)
  if find(key, '\0', 1, true) then return false end
  if not SAME_KEY_MODE then return true end
  -- Another library's lock cannot be told from application data, so neither is listed.
  local start = pcall('GETRANGE', key, 0, 63)
  return type(start) == 'string' and find(start, '^%x+:%d+$') ~= nil
end

for i = 1, #entries, 2 do
  local cursor, prefix = entries[i], entries[i + 1]
  local pattern = string.gsub(prefix, '[\\*?%[%]]', '\\%0') .. '*'
  local nextCursor, keys = unpack(call('SCAN', cursor, 'MATCH', pattern, 'COUNT', 5000))
  detail(nextCursor)
  detail(0)
  local countAt = replyLength
  for _, key in ipairs(keys) do
    if isLock(key) then detail(key) end
  end
  reply[countAt] = replyLength - countAt
  votes[#votes + 1] = OK
end

--#include lib/batch-reply
