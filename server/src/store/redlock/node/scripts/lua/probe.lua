-- Tests whether this user could grant on this node, for --check and doctor. Leaves nothing behind.
-- Fails like a grant would, or returns what the ACL denies, the cluster record, another database with this cluster,
-- whether the user may use the hints channel, and whether the node has ever accepted a grant.
--#include lib/other-database
local sampleLockKey, isReplica = ARGV[1], ARGV[2] == '1'
local probeKey = MEMBERSHIP_KEY .. '\0probe'

local function deniedAccess()
  for _, command in ipairs({
    { 'get', probeKey }, { 'set', probeKey, '1' }, { 'del', probeKey }, { 'pexpire', probeKey, '1' },
    { 'pttl', probeKey }, { 'persist', probeKey }, { 'hgetall', probeKey }, { 'hget', probeKey, 'field' },
    { 'hset', probeKey, 'field', '1' }, { 'hdel', probeKey, 'field' }
  }) do
    if not redis.acl_check_cmd(unpack(command)) then return 'the command ' .. command[1] end
  end
  return ''
end

local denied = deniedAccess()
if denied ~= '' then return { status(), denied } end
-- Fails on a node that is full, cannot save, or has too few replicas.
if not isReplica then
  call('SET', probeKey, '1', 'PX', 1000)
  call('DEL', probeKey)
end
-- A stamp that expired while no server ran is restored by the next poll.
if membership == '' then membership = string.match(call('GET', MEMBERSHIP_BACKUP_KEY) or '', '^%d+ (.*)$') or '' end

return {
  status(),
  -- In same-key mode an ACL may list just the application's lock names.
  (SAME_KEY_MODE or redis.acl_check_cmd('set', sampleLockKey, '1')) and '' or 'the lock keys',
  call('GET', RECORD_KEY) or '',
  otherDatabase(),
  redis.acl_check_cmd('publish', HINTS_CHANNEL, '') and redis.acl_check_cmd('subscribe', HINTS_CHANNEL) and 1 or 0,
  lastGrantTime and 1 or 0
}
