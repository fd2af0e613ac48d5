-- An operation on one field of the hash KEYS[1]. The arguments are the operation, the field and the client's id, followed by
--
--     read
--     swap      the epoch, the old value, the new value
--     reserve   since when the client has been losing swaps, the duration
--
-- Returns a status, the epoch, the time, the value, and whether the server is part of a cluster. Times are in microseconds, and a missing
-- value is empty. A reservation is the field `reserved:FIELD`, with its `since`, its end and its client.
local operation, key, client = ARGV[1], ARGV[2], ARGV[3]

local function status(name)
  return { name, 0, 0, '', 0 }
end

local function field(section, name)
  local _, last = string.find(section, '\n' .. name .. ':', 1, true)
  return last and string.match(section, '^[^\r]*', last + 1)
end

local function clock()
  local time = redis.call('TIME')
  return time[1] * 1000000 + time[2]
end

local function set(...)
  if type(redis.pcall('HSET', KEYS[1], ...)) == 'table' then
    -- At `maxmemory`, Redis refuses the writes of a script unless the first one frees memory. This field doesn't exist.
    redis.pcall('HDEL', KEYS[1], '')
    redis.call('HSET', KEYS[1], ...)
  end
end

local replication = redis.call('INFO', 'replication')
if field(replication, 'role') ~= 'master' then
  return status('replica')
end
-- This id changes with each promotion and each restart, and when the hash moves to another node.
local history = field(replication, 'master_replid') or ''
local reserved = 'reserved:' .. key
local known, epoch, first, value, reservation = unpack(redis.call('HMGET', KEYS[1], 'server', 'epoch', 'first', key, reserved))
value = value or ''

-- Since when another client with a reservation has been losing. One that ends over a second ahead is from before a step of the clock.
local function rival()
  local since, ends, owner = string.match(reservation or '', '^(%d+) (%d+) (%d+)$')
  local left = owner and owner ~= client and ends - clock()
  return left and left >= 0 and left <= 1000000 and tonumber(since)
end

if operation == 'reserve' then
  local since = rival()
  if not since or tonumber(ARGV[4]) < since then
    set(reserved, string.format('%s %.0f %s', ARGV[4], clock() + ARGV[5], client))
  end
  return status('reserved')
end

if operation == 'swap' then
  -- A swap follows a read, which has checked the settings.
  local id = known or ''
  local is_known = history ~= '' and string.sub(id, -#history) == history
    or id == (field(redis.call('INFO', 'server'), 'run_id') or '') .. history
  if not is_known or epoch ~= ARGV[4] or value ~= ARGV[5] or rival() then
    return status('conflict')
  end
  if reservation and reservation ~= '' then
    set(reserved, '')
  end
  set(key, ARGV[6])
  return status('swapped')
end

local memory = redis.call('INFO', 'memory')
if field(memory, 'maxmemory') ~= '0' and string.find(field(memory, 'maxmemory_policy') or '', '^allkeys') then
  return status('evicts')
end
local id = (field(redis.call('INFO', 'server'), 'run_id') or '') .. history
if id == '' then
  return status('anonymous')
end

local now = clock()
if known ~= id then
  -- Even a server that has been up for long may just have replaced another, so the uptime proves nothing.
  epoch = string.format('%.0f', now)
  first = known and '' or epoch
  set('server', id, 'epoch', epoch, 'first', first)
end
local is_cluster = field(redis.call('INFO', 'cluster'), 'cluster_enabled') == '1'
return { first == epoch and 'first' or 'read', epoch, now, value, is_cluster and 1 or 0 }
