-- Refuses the batch unless this node has the stamp that the server expects; see membership.lua. A tag ends with an id of
-- the Redis process, so data that was loaded from disk or from a primary, and may lack recent locks, gets no vote.
local expectedMembership, longestPx = ARGV[3], tonumber(ARGV[4])
if membership ~= expectedMembership or sub(membership, -#TAG_END) ~= TAG_END then return { status('not_member') } end
-- A group's primary may have been replaced by this time.
if ARGV[5] and clock > tonumber(ARGV[5]) then return { status('not_member') } end
-- Becomes true when any entry is granted or extended.
local accepted = false
