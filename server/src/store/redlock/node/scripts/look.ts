import { readConfiguration, readRecord } from '../record-text.js';
import { MEMORY, standing } from './prelude.js';
import type { ErrandScript } from './script.js';

/** A server that has not said for so long that it sees a node does not see it any more. It says so every two seconds. */
const SIGHT_MS = 5_000;

/**
 * A memory without a tag, or with that of another process, or from before another promotion, is a new one. What holds for that of
 * servers of wire version 1 is kept: their leases stand for as long as they were ever allowed to.
 */
export const look: ErrandScript<'look'> = {
  name: 'look',
  lua: `${MEMORY}
local tag, ttl, server, sees = ARGV[1], tonumber(ARGV[2]), ARGV[4], ARGV[5]
local function promotionOf(text) return string.match(text, '^[^/]*/([^/]*)/') end

-- It ended because nobody has been here for so long; where less time has passed, the clock has been ahead in between.
if bearing == '' then
  local vouched, text = string.match(call('GET', MEMORY) or '', '^(%d+) (.*)$')
  if vouched and clock >= tonumber(vouched) + tonumber(BEARING_PX) * 1000 then
    if ARGV[6] == '1' then return { ${standing('votes')}, '', '0', '0', '', 'none', '', '' } end
    bearing = text
  end
end

local admission = call('GET', ADM)
local isVoter = admission == ARGV[3]
local there = memoryHere()
if there and promotionOf(tag) ~= '' and promotionOf(there) ~= promotionOf(tag) then there = nil end
if not there then
  there = tag
  call('DEL', RECORD, PACT, SIGHTS)
  if not isVoter then call('DEL', TTL) end
end

local record = call('GET', RECORD)
bear((record and string.match(bearing, '^%S*') or '') .. ' ' .. there)
local greatest = tonumber(call('GET', TTL)) or 0
if not record and ttl > greatest then
  greatest = ttl
  call('SET', TTL, format('%.0f', greatest))
end

local stands = tonumber(state[2]) or 0
if admission and now + greatest * 1100 + 1e7 > stands then
  stands = now + greatest * 1100 + 1e7
  call('SET', STANDS, format('%.0f', stands))
end

local others, sights = {}, call('HGETALL', SIGHTS)
for i = 1, #sights, 2 do
  local id, who = string.match(sights[i], '^(%S+) (%S+)$')
  local age = clock - tonumber(sights[i + 1])
  if who == server or age < 0 or age > ${SIGHT_MS * 1_000} then
    call('HDEL', SIGHTS, sights[i])
  else
    others[#others + 1] = id
  end
end
for id in string.gmatch(sees, '%S+') do pcall('HSET', SIGHTS, id .. ' ' .. server, stamp) end
call('PEXPIRE', SIGHTS, ${SIGHT_MS})

-- Databases of one Redis have nothing in common but the process.
local function otherDatabase()
  local keyspace = pcall('INFO', 'keyspace')
  if type(keyspace) ~= 'string' then return '' end
  local found = ''
  for database in string.gmatch(keyspace, 'db(%d+):') do
    if found == '' and database ~= DATABASE and pcall('SELECT', database).ok then
      if pcall('EXISTS', RECORD) == 1 then found = database end
    end
  end
  call('SELECT', DATABASE)
  return found
end

return {
  ${standing('votes')}, record or '', format('%.0f', math.max(0, math.ceil((stands - now) / 1000))), format('%.0f', greatest),
  call('GET', CFG) or '', isVoter and 'voter' or admission and 'present' or 'none', table.concat(others, ' '), otherDatabase()
}
`,
  args: ({ tag, earlierIdentity, maxTtlMs, server, sees, leavesLapsed }) => [
    tag,
    String(Math.ceil(maxTtlMs)),
    earlierIdentity,
    server,
    sees.join(' '),
    leavesLapsed === true ? '1' : '0',
  ],
  outcome(details) {
    return {
      kind: 'look',
      record: readRecord(details.text()),
      standsMs: details.number(),
      greatestTtlMs: details.number(),
      earlier: { configuration: readConfiguration(details.text()), admission: admissionOf(details.text()) },
      seenByOthers: details.text().split(' ').filter(Boolean),
      otherDatabase: details.numberIfAny(),
    };
  },
};

function admissionOf(text: string): 'voter' | 'present' | 'none' {
  return text === 'voter' || text === 'present' ? text : 'none';
}

export const retag: ErrandScript<'retag'> = {
  name: 'retag',
  lua: `${MEMORY}
bear(' ' .. ARGV[1])
call('DEL', RECORD, PACT, SIGHTS, ADM, MARK)
return { ${standing('votes')} }
`,
  args: ({ tag }) => [tag],
  outcome: () => ({ kind: 'retag' }),
};
