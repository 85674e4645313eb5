-- Searches one SCAN page for evidence that the node was used before. Returns the next cursor and example keys.
local MAX_EXAMPLES = 3
local cursor, examples = ARGV[1], {}

-- Ignores the keys that servers write by merely polling the node.
local function keyOfEarlierUse()
  local configuration = call('GET', V1_CONFIGURATION_KEY)
  if configuration and configuration ~= V1_CONFIGURATION then return V1_CONFIGURATION_KEY end
  for _, key in ipairs({ RECORD_KEY, V1_ADMISSION_KEY, LAST_GRANT_KEY }) do
    if call('EXISTS', key) == 1 then return key end
  end
  return nil
end

if cursor == '0' then examples[1] = keyOfEarlierUse() end
local isBookkeeping = {}
for _, key in ipairs({
  MEMBERSHIP_KEY, MEMBERSHIP_BACKUP_KEY, RECORD_KEY, PROPOSAL_KEY, LATEST_EXPIRY_KEY, REACHABILITY_KEY,
  V1_ADMISSION_KEY, V1_QUARANTINE_KEY, V1_CONFIGURATION_KEY, LAST_GRANT_KEY, MAX_TTL_KEY, ANY_WAITERS_KEY,
  SERVER_TTLS_KEY, TENURE_KEY, COPY_KEY, OWN_VALUES_KEY
}) do isBookkeeping[key] = true end
local nextCursor, keys = unpack(call('SCAN', cursor, 'MATCH', LOCK_PATTERN, 'COUNT', 1000))
for _, key in ipairs(keys) do
  if #examples < MAX_EXAMPLES and not isBookkeeping[key] then examples[#examples + 1] = key end
end
return { status(), nextCursor, unpack(examples) }
