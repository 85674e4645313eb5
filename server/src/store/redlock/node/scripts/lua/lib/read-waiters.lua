-- A waiting server retries within 200 ms. One that is silent for twice as long has given up.
local WAITER_TIMEOUT_US = 400000

-- Lists the markers of the other servers that wait for a lock. Each is a line: "server rank last-seen".
local function otherWaiters(key)
  local waiters, text = {}, pcall('GET', key .. WAITERS)
  if type(text) ~= 'string' then return waiters end
  for line, id, seen in string.gmatch(text, '((%S+) %d+ (%d+)\n)') do
    local age = now - tonumber(seen)
    -- A negative age means that the clock was set back. A server that still waits will register again.
    if id ~= server and age >= 0 and age < WAITER_TIMEOUT_US then waiters[#waiters + 1] = line end
  end
  return waiters
end
