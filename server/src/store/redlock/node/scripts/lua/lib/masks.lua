-- A copy stores a disputed value as a mask, which blocks the lock but votes neither for nor against a lease; see masks.ts.
local MASKED = 'k'

local function isMask(text) return type(text) == 'string' and find(text, '^ffffffff%x*:0%d') ~= nil end

-- Returns the masks of a value, or of an array of values. The mask of "hash:" also matches any token.
local function masksOf(values)
  local masks = {}
  for i, value in ipairs(type(values) == 'string' and { values } or values) do
    masks[i] = 'ffffffff' .. string.gsub(sub(value, 9), ':(%d)', ':0%1')
  end
  return masks
end
