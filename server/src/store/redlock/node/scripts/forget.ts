import { ANSWERING, BATCH, DONE, WANTING } from './prelude.js';
import type { BatchScript } from './script.js';
import { entryFault } from './votes.js';

/**
 * What is no text is neither a lock nor a ballot, and would refuse every bid for as long as it is there. Where others share the
 * keys it may be their data: then it goes only with `always`.
 */
const ENTRY = String.raw`
local function read(key)
  local there = pcall('GET', key)
  if type(there) ~= 'table' then return there, false end
  if string.match(there.err, '^%-?(%u+)') ~= 'WRONGTYPE' then error(there) end
  return '', true
end

local function lookAt(key)
  local there = read(key)
  if not there then return 'g' end
  detail(there)
  detail(call('PTTL', key))
  return 'k'
end

local function forget(key, longerThan)
  if longerThan == math.huge then return lookAt(key) end
  local there, isAlien = read(key)
  local _, isAlienBallot = read(key .. '\0b')
  if isAlienBallot then call('DEL', key .. '\0b') end
  if not there then
    if not isAlienBallot then return 'g' end
    detail('')
    detail(-1)
    return 'd'
  end
  local left = call('PTTL', key)
  local stands = longerThan < 0 and longerThan or math.max(longerThan, ((tonumber(state[2]) or 0) - now) / 1000)
  local outlasts = left == -1 or left > stands
  if isAlien then outlasts = not SHARED or longerThan < 0 end
  if outlasts then
    local deleted = pcall('DEL', key)
    if type(deleted) == 'table' then return fault(deleted) end
    announce(key, 0)
  end
  detail(there)
  detail(left)
  return outlasts and 'd' or 'k'
end

for i = 1, #entries, 2 do
  letters[#letters + 1] = forget(entries[i], entries[i + 1])
end
${DONE}`;

const ABSENT = Object.freeze({ kind: 'absent' } as const);

export const forget: BatchScript<'forget'> = {
  name: 'forget',
  lua: BATCH + ANSWERING + WANTING + ENTRY,
  encode: ({ key, longerThanMs }, into) => void into.push(key, longerThanMs),
  decode(letter, details) {
    switch (letter) {
      case 'd':
        return { kind: 'forgotten', value: details.text(), expiresInMs: details.number() };
      case 'k':
        return { kind: 'kept', value: details.text(), expiresInMs: details.number() };
      case 'g':
        return ABSENT;
      default:
        return entryFault(letter, details);
    }
  },
};
