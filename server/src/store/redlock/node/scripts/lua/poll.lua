-- The membership poll. Renews the node's stamp, tags data that is new, and returns the node's view of the cluster.
--#include lib/membership
local newTag, serverMaxTtl, server, reachableNodes, leaveExpired, sentinels = unpack(ARGV)
local serverConfirmedAt, confirmedWithinMs, serverTemplate = tonumber(ARGV[7]), tonumber(ARGV[8]), ARGV[9]
-- Servers report the nodes that they can reach every two seconds.
local REACHABILITY_MS = 5000

local function promotionOf(tag) return string.match(tag, '^[^/]*/([^/]*)/') end
local function termOf(tag) return string.match(tag, '@([^/]*)') end

local renewedAt, text = string.match(call('GET', MEMBERSHIP_BACKUP_KEY) or '', '^(%d+) (.*)$')
-- Restore a stamp that expired because no server was running. If it expired early, the clock jumped: leave it lost.
if membership == '' then
  if renewedAt and clock >= tonumber(renewedAt) + tonumber(MEMBERSHIP_PX) * 1000 then
    if leaveExpired == '1' then return { status(), '', '0', '0', 'no', '', '', '', '0' } end
    membership = text
  end
end

local hasV1Servers = call('EXISTS', V1_ADMISSION_KEY) == 1

-- Data counts as new if it has no tag, another process's tag, or a tag from before the last promotion.
local tag = ownTag()
if tag and promotionOf(newTag) ~= '' and promotionOf(tag) ~= promotionOf(newTag) then tag = nil end
-- A group's primary that is back in a later term has missed the other primary's leases. A server must not disturb a
-- cluster that has other Sentinels, or none.
local isOwnGroup = sentinels ~= '' and (not tag or find(call('GET', RECORD_KEY) or sentinels, sentinels, 1, true))
if tag and isOwnGroup and termOf(tag) ~= termOf(newTag) then tag = nil end

-- Sentinels that have forgotten a failover name the old term again. So a tag also ends if its confirmations have a break.
local keyTemplate = ''
if isOwnGroup then
  local confirmedTag, confirmedAt, template = string.match(call('GET', TENURE_KEY) or '', '^(%S+) (%d+) (.*)$')
  -- A tag that 0.9.0 stored has no confirmation. Its last poll counts as one.
  if not tag or confirmedTag ~= tag then confirmedAt, template = renewedAt or 0, '' end
  if confirmedWithinMs and clock - confirmedAt > confirmedWithinMs * 1000 then tag = nil end
  confirmedAt = tag and math.min(clock, math.max(confirmedAt, serverConfirmedAt)) or clock
  keyTemplate = tag and template ~= '' and template or serverTemplate
  call('SET', TENURE_KEY, (tag or newTag) .. format(' %.0f ', confirmedAt) .. keyTemplate)
end
if not tag then
  tag = newTag
  call('DEL', RECORD_KEY, PROPOSAL_KEY, REACHABILITY_KEY)
  -- The first quarantine must outlast the leases of 0.1.0, which stored its maximum TTL here.
  if not hasV1Servers then call('DEL', MAX_TTL_KEY) end
end

local record = call('GET', RECORD_KEY)
saveMembership((record and string.match(membership, '^%S*') or '') .. ' ' .. tag)
local maxTtl = tonumber(call('GET', MAX_TTL_KEY)) or 0
if not record and tonumber(serverMaxTtl) > maxTtl then
  maxTtl = tonumber(serverMaxTtl)
  call('SET', MAX_TTL_KEY, format('%.0f', maxTtl))
end

-- A server with a greater TTL may have stopped, or be cut off, while its leases last. So a node forgets a TTL only while
-- it has a record, which shows that lost leases have expired, and long after the last server with that TTL polled.
if isOwnGroup or sentinels == '' then
  call('HSET', SERVER_TTLS_KEY, serverMaxTtl, clockText)
  local polls = call('HGETALL', SERVER_TTLS_KEY)
  -- An independent node whose data comes from 0.9.0 or earlier has only MAX_TTL_KEY.
  if isOwnGroup then maxTtl = 0 end
  for i = 1, #polls, 2 do
    local ttl, ageMs = tonumber(polls[i]), (clock - tonumber(polls[i + 1])) / 1000
    if record and ageMs > 2 * ttl + tonumber(MEMBERSHIP_PX) then
      call('HDEL', SERVER_TTLS_KEY, polls[i])
    else
      maxTtl = math.max(maxTtl, ttl)
    end
  end
end

local reachedByOthers, reports = {}, call('HGETALL', REACHABILITY_KEY)
for i = 1, #reports, 2 do
  local field, age = reports[i], clock - tonumber(reports[i + 1])
  local node, reporter = string.match(field, '^(%S+) (%S+)$')
  if reporter == server or age < 0 or age > REACHABILITY_MS * 1000 then
    call('HDEL', REACHABILITY_KEY, field)
  else
    reachedByOthers[#reachedByOthers + 1] = node
  end
end
for node in string.gmatch(reachableNodes, '%S+') do pcall('HSET', REACHABILITY_KEY, node .. ' ' .. server, clockText) end
call('PEXPIRE', REACHABILITY_KEY, REACHABILITY_MS)

local masksUntil = pcall('HGET', COPY_KEY, 'tag') == tag and tonumber(call('HGET', COPY_KEY, 'masks')) or 0

--#include lib/other-database

return {
  status(),
  record or '',
  format('%.0f', math.max(0, math.ceil((latestExpiry - now) / 1000))),
  format('%.0f', maxTtl),
  hasV1Servers and 'yes' or 'no',
  table.concat(reachedByOthers, ' '),
  otherDatabase(),
  keyTemplate,
  format('%.0f', math.max(0, math.ceil((masksUntil - clock) / 1000)))
}
