import type { Hash } from '../../../../core/names.js';
import type { AcquireEntry, AcquireVote, LockValue } from '../../coordinator/nodes/redis-node.js';
import { ANSWERING, BATCH, GRANTED, GRANTING, otherwise, SEATED, SHARING, WANTING } from './prelude.js';
import { type BatchScript, type Packable, packedKeys } from './script.js';
import { AHEAD, BEHIND, type Details, entryFault, low, OK, tokenDigits, wholeMs } from './votes.js';

/** Leases that may share a lock: all of them are read and written with each. */
const MOST_SHARERS = 1_000;

const DEFINITIONS = String.raw`${ANSWERING}${WANTING}${SHARING}
local function want(key, since, introduced)
  keepWants(key, wantsOfOthers(key), since)
  if introduced then return end
  local question = key .. '\0q'
  local asked = pcall('SET', question, '1', 'NX', 'PX', WANT_PX)
  -- What has much longer than it was given was set when the clock was ahead.
  if not asked and call('PTTL', question) > tonumber(WANTS_PX) then
    asked = pcall('SET', question, '1', 'PX', WANT_PX)
  end
  if asked and asked.ok then pcall('PUBLISH', HINTS, 'w' .. key) end
end

-- Somebody has it: says who, or that it is an older secret of this request.
local function refuse(key, there, rest)
  if type(there) == 'table' then return fault(there) end
  local since = rest
  if type(rest) == 'table' then
    since = rest[1]
    for i = 2, #rest do
      local hash = rest[i] .. ':'
      if sub(there, 1, #hash) == hash and find(there, '^%d+$', #hash + 1) then
        detail(there)
        return 'm'
      end
    end
  end
  local introduction, mark, holder = pcall('GET', key .. '\0i'), there .. '\0', ''
  if type(introduction) == 'string' and sub(introduction, 1, #mark) == mark then
    holder = sub(introduction, #mark + 1)
  end
  if since > 0 then want(key, since, holder ~= '') end
  detail(there)
  detail(call('PTTL', key))
  detail(holder)
  return 'h'
end

-- It was released just now, and who has waited longest has not come yet.
local function goesToAnother(key, since)
  local left = pcall('PTTL', key .. '\0p')
  if left < 0 or left > tonumber(WANT_PX) then return false end
  local others = wantsOfOthers(key)
  local another = anyEarlier(others, since)
  keepWants(key, others, another and since or 0)
  return another
end

local function tooLow(before)
  if type(before) == 'table' then return fault(before) end
  detail(before)
  return 'l'
end

-- Beside others that share it: its value begins with their mark, and stands there without it.
local function share(key, value, px, token, rest)
  local there = pcall('GET', key)
  if there and not isShared(there) then return refuse(key, there, rest) end
  local sharers, since, own = sharersIn(there), rest, sub(value, 2, 34)
  if type(rest) == 'table' then
    since = rest[1]
    for i = 2, #rest do
      local at = sharerOf(sharers, rest[i] .. ':')
      if at then
        detail(sharers[at][1])
        return 'm'
      end
    end
  end
  local leftover = sharerOf(sharers, own)
  if leftover then
    detail(sharers[leftover][1])
    detail(call('PTTL', key))
    detail('')
    return 'h'
  end
  if #sharers >= ${MOST_SHARERS} then return refuse(key, there, rest) end
  if not there and state[4] and goesToAnother(key, since) then
    detail('')
    detail(PRECEDENCE_PX)
    detail('')
    return 'h'
  end
  local before = outbid(key, token)
  if before then return tooLow(before) end
  sharers[#sharers + 1] = { sub(value, 2), now + tonumber(px) * 1000 }
  local set = keepSharers(key, sharers)
  if set.err then return fault(set) end
  accepted = true
  return 'o'
end

local function acquire(key, value, px, token, rest)
  local t = tonumber(token)
  if t > highest or t < lowest then
    local there = pcall('GET', key)
    if there then return refuse(key, there, rest) end
    return t > highest and 'a' or 'b'
  end
  if isShared(value) then return share(key, value, px, token, rest) end
  local set = pcall('SET', key, value, 'NX', 'PX', px)
  if not set then return refuse(key, pcall('GET', key), rest) end
  if set.err then return fault(set) end
  if state[4] and goesToAnother(key, type(rest) == 'table' and rest[1] or rest) then
    call('DEL', key)
    detail('')
    detail(PRECEDENCE_PX)
    detail('')
    return 'h'
  end
  local before = outbid(key, token)
  if before then
    call('DEL', key)
    return tooLow(before)
  end
  accepted = true
  return 'o'
end

-- A lock that was taken, and another one of its lease was not to be had. Who has waited for it longest is still expected.
local function giveBack(key, since, value)
  if isShared(value) then
    local sharers = sharersIn(call('GET', key))
    local at = sharerOf(sharers, sub(value, 2))
    if at then table.remove(sharers, at) end
    keepSharers(key, sharers)
    if #sharers > 0 then return end
  else
    call('DEL', key)
  end
  if since > 0 and state[4] and call('PTTL', key .. '\0p') > 0 then keepWants(key, wantsOfOthers(key), since) end
end

-- Whether an older secret that has one of the locks has all of them.
local function hasAll(keys, there)
  for i = 1, #keys do
    local text = pcall('GET', keys[i])
    if text ~= there and not (isShared(text) and sharerOf(sharersIn(text), there)) then return false end
  end
  return true
end

-- What the others refuse the token for is known at once, so that the next one is above all of it.
local function highestBallot(keys, i, ballot)
  for j = i + 1, #keys do
    local other = pcall('GET', keys[j] .. '\0b')
    if type(other) == 'string' and (tonumber(other) or 0) > (tonumber(ballot) or 0) then ballot = other end
  end
  return ballot
end

-- The locks of one lease: all of them or none.
local function acquireAll(keys, value, px, token, rest)
  local before, since = accepted, type(rest) == 'table' and rest[1] or rest
  for i = 1, #keys do
    local letter = acquire(keys[i], value, px, token, rest)
    if letter ~= 'o' then
      for j = 1, i - 1 do giveBack(keys[j], since, value) end
      accepted = before
      if letter == 'm' and not hasAll(keys, reply[replied]) then return 'M' end
      if letter == 'l' then reply[replied] = highestBallot(keys, i, reply[replied]) end
      if letter ~= 'h' then return letter end
      detail(i - 1)
      return 'H'
    end
  end
  return 'o'
end

local function acquireAny(keys, value, px, token, rest, ballot)
  if ballot then return tooLow(ballot) end
  return (type(keys) == 'table' and acquireAll or acquire)(keys, value, px, token, rest)
end
`;

/** An ordinary entry is one lock that is free, for a lease alone, and no other server waits for anything. */
const ENTRIES = `
for i = 1, #entries, 5 do
  local key, value, px, token = entries[i], entries[i + 1], entries[i + 2], entries[i + 3]
  local t, letter, ballot = tonumber(token)
  if type(key) == 'string' and sub(value, 1, 1) ~= '~' and t <= highest and t >= lowest and not state[4] then
    local taken = pcall('SET', key, value, 'NX', 'PX', px)
    if taken and taken.ok then
      ballot = outbid(key, token)
      if ballot then
        call('DEL', key)
      else
        letter, accepted = 'o', true
      end
    end
  end
  if not letter then
    ${otherwise(DEFINITIONS, 'acquireAny')}
    letter = otherwise(key, value, px, token, entries[i + 4], ballot)
  end
  letters[#letters + 1] = letter
end
`;

export const acquire: BatchScript<'acquire'> = {
  name: 'acquire',
  lua: BATCH + SEATED + GRANTING + ENTRIES + GRANTED,
  encode(entry: AcquireEntry, into: Packable[]): void {
    const { value, expiryMs, earlierHashes, waitingSinceUs } = entry;
    into.push(packedKeys(entry), value, wholeMs(expiryMs), tokenDigits(value));
    into.push(earlierHashes.length === 0 ? waitingSinceUs : [waitingSinceUs, ...earlierHashes]);
  },
  decode(letter: string, details: Details): AcquireVote {
    switch (letter) {
      case 'o':
        return OK;
      case 'h':
        return held(details);
      case 'H':
        return { ...held(details), at: details.number() };
      case 'm':
        return mine(details.text() as LockValue);
      case 'M':
        return { ...mine(details.text() as LockValue), isPart: true };
      case 'l':
        return low(details);
      case 'a':
        return AHEAD;
      case 'b':
        return BEHIND;
      default:
        return entryFault(letter, details);
    }
  },
};

function held(details: Details): Extract<AcquireVote, { readonly kind: 'held' }> {
  return {
    kind: 'held',
    value: details.text(),
    expiresInMs: details.number(),
    holder: details.text() || undefined,
  };
}

function mine(value: LockValue): Extract<AcquireVote, { readonly kind: 'mine' }> {
  const at = value.lastIndexOf(':');
  return { kind: 'mine', hash: value.slice(0, at) as Hash, token: Number(value.slice(at + 1)) };
}
