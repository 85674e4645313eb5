-- Records an upper bound on the expiry of all leases. A node that has lost its data stays without a vote until then
-- (its quarantine), so that it cannot grant a lock that is still held.
-- The bound has a sixteenth to spare, so that most calls need not write it.
local EXPIRY_SPARE = 17 / 16
if accepted and now + longestPx * 1000 > latestExpiry then
  call('SET', LATEST_EXPIRY_KEY, format('%.0f', now + math.floor(longestPx * 1000 * EXPIRY_SPARE)))
end
