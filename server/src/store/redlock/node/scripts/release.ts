import { ANSWERING, BATCH, DONE, otherwise, SHARING, WANTING } from './prelude.js';
import type { BatchScript } from './script.js';
import { entryFault } from './votes.js';

/** The tombstone writes an expiry first: a script that has written is not refused the memory for a ballot. */
const DEFINITIONS = String.raw`${ANSWERING}${WANTING}${SHARING}
local function one(there, value)
  return there == value or (sub(value, -1) == ':' and sub(there, 1, #value) == value)
end

local function theirs(there, values)
  if type(values) == 'string' then return one(there, values) end
  for i = 1, #values do
    if one(there, values[i]) then return true end
  end
  return false
end

local function bury(key, tombstone)
  local ballot = key .. '\0b'
  local before = pcall('GET', ballot)
  if type(before) == 'table' then return fault(before) end
  local raised = math.min(tombstone + 1, now + WINDOW)
  if raised > (tonumber(before) or 0) then
    pcall('PEXPIRE', ballot, BALLOT_PX)
    local set = pcall('SET', ballot, format('%.0f', raised), 'PX', BALLOT_PX)
    if set.err then return fault(set) end
  end
  return 'g'
end

-- The last one to go frees it.
local function unshare(key, there, values, tombstone, since)
  local sharers = sharersIn(there)
  local at = sharerOf(sharers, values)
  if not at then return tombstone > 0 and bury(key, tombstone) or 'g' end
  while at do
    table.remove(sharers, at)
    at = sharerOf(sharers, values)
  end
  -- A script that has written is not refused the memory for what follows.
  call('PEXPIRE', key, call('PTTL', key))
  local kept = keepSharers(key, sharers)
  if type(kept) == 'table' and kept.err then return fault(kept) end
  if #sharers > 0 then return 'r' end
  return announce(key, since) and 'w' or 'r'
end

local function release(key, values, tombstone, since)
  local there = pcall('GET', key)
  if there then
    if type(there) == 'table' then return fault(there) end
    if isShared(there) then return unshare(key, there, values, tombstone, since) end
    if there == values or theirs(there, values) then
      local deleted = pcall('DEL', key)
      if type(deleted) == 'table' then return fault(deleted) end
      return announce(key, since) and 'w' or 'r'
    end
  end
  if tombstone > 0 then return bury(key, tombstone) end
  return 'g'
end
`;

/** An ordinary entry has the only value that is asked for, and nobody waits for anything. */
const ENTRIES = `
for i = 1, #entries, 4 do
  local key, values, since = entries[i], entries[i + 1], entries[i + 3]
  local letter
  if since == 0 and not state[4] and pcall('GET', key) == values and type(pcall('DEL', key)) == 'number' then
    letter = 'r'
  else
    ${otherwise(DEFINITIONS, 'release')}
    letter = otherwise(key, values, entries[i + 2], since)
  end
  letters[#letters + 1] = letter
end
`;

const RELEASED = Object.freeze({ kind: 'released', wanted: false } as const);
const WANTED = Object.freeze({ kind: 'released', wanted: true } as const);
const GONE = Object.freeze({ kind: 'gone' } as const);

export const release: BatchScript<'release'> = {
  name: 'release',
  lua: BATCH + ENTRIES + DONE,
  encode: ({ key, values, tombstone, waitingSinceUs }, into) =>
    void into.push(key, packedValues(values), tombstone, waitingSinceUs),
  decode(letter, details) {
    switch (letter) {
      case 'r':
        return RELEASED;
      case 'w':
        return WANTED;
      case 'g':
        return GONE;
      default:
        return entryFault(letter, details);
    }
  },
};

/** One value goes as it is: that is nearly always so. */
export function packedValues(values: readonly string[]): string | readonly string[] {
  const [first] = values;
  return values.length === 1 && first !== undefined ? first : values;
}
