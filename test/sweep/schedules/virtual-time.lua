-- Runs one of the product's scripts on given contents at a given time, which are its last two arguments. Returns the
-- reply, the new contents and what was published, and leaves Redis empty. A key is { name, value, expiry, type }.
local real, us, contents = redis.call, tonumber(table.remove(ARGV)), cjson.decode(table.remove(ARGV))
local ms, expiries, published = math.floor(us / 1000), {}, {}
local function digits(number) return string.format('%.0f', number) end

for _, entry in ipairs(contents) do
  local key, value, expiry, kind = unpack(entry)
  expiries[key] = tonumber(expiry)
  if (expiries[key] or ms) >= ms then
    if kind == 'string' then real('SET', key, value)
    elseif kind == 'hash' then real('HSET', key, unpack(value))
    elseif kind == 'set' then real('SADD', key, unpack(value))
    else for _, member in ipairs(value) do real('ZADD', key, 0, member) end end
  end
end

local function inVirtualTime(call)
  return function(command, ...)
    local args, key = { ... }, ...
    if command == 'TIME' then return { digits(math.floor(us / 1e6)), digits(us % 1e6) } end
    if command == 'PUBLISH' then return table.insert(published, args[2]) end
    local exists = real('EXISTS', key) == 1
    if not exists or command == 'PERSIST' then expiries[key] = nil end
    if command == 'PTTL' and expiries[key] then return expiries[key] - ms end
    if command == 'PEXPIRE' then
      if not exists or (args[3] == 'GT' and ms + args[2] <= (expiries[key] or math.huge)) then return 0 end
      expiries[key] = ms + args[2]
      return 1
    end
    if command == 'SET' then
      local expiry, keepsExpiry
      for i = #args, 3, -1 do
        keepsExpiry = keepsExpiry or args[i] == 'KEEPTTL' or (args[i] == 'NX' and exists)
        if args[i] == 'PX' then
          expiry = ms + table.remove(args, i + 1)
          table.remove(args, i)
        end
      end
      if not keepsExpiry then expiries[key] = expiry end
    end
    return call(command, unpack(args))
  end
end

local reply = (function(redis)
  --#script
end)({ call = inVirtualTime(redis.call), pcall = inVirtualTime(redis.pcall) })

local READS = { string = 'GET', hash = 'HGETALL', set = 'SMEMBERS' }
local keys = real('KEYS', '*')
table.sort(keys)
for i, key in ipairs(keys) do
  assert(real('PTTL', key) == -1, 'a script has set an expiry in a way that virtual-time.lua does not know')
  local kind = real('TYPE', key).ok
  local value = kind == 'zset' and real('ZRANGE', key, 0, -1) or real(READS[kind], key)
  if kind == 'set' then table.sort(value) end
  keys[i] = { key, value, expiries[key] and digits(expiries[key]) or '', kind }
  real('DEL', key)
end
return { reply, #keys == 0 and '[]' or cjson.encode(keys), published }
