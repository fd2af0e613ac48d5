-- Reads the field ARGV[1] of the hash KEYS[1]. With four arguments, sets it to ARGV[4] if the epoch is ARGV[2] and the value is ARGV[3].
-- Returns a status, the epoch and the time in microseconds, and the value. A missing value is empty.

local function field(section, name)
  return string.match(section, '\n' .. name .. ':([^\r]*)')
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
  return { 'replica', 0, 0, '' }
end
-- This id changes with each promotion and each restart.
local history = field(replication, 'master_replid') or ''
local known, epoch, first, value = unpack(redis.call('HMGET', KEYS[1], 'server', 'epoch', 'first', ARGV[1]))
value = value or ''

if #ARGV == 4 then
  -- A swap follows a read, which has checked the settings.
  local id = known or ''
  local is_known = history ~= '' and string.sub(id, -#history) == history
    or id == (field(redis.call('INFO', 'server'), 'run_id') or '') .. history
  if not is_known or epoch ~= ARGV[2] or value ~= ARGV[3] then
    return { 'conflict', 0, 0, '' }
  end
  set(ARGV[1], ARGV[4])
  return { 'swapped', 0, 0, '' }
end

if field(redis.call('INFO', 'cluster'), 'cluster_enabled') == '1' then
  return { 'cluster', 0, 0, '' }
end
local memory = redis.call('INFO', 'memory')
if field(memory, 'maxmemory') ~= '0' and string.find(field(memory, 'maxmemory_policy') or '', '^allkeys') then
  return { 'evicts', 0, 0, '' }
end
local id = (field(redis.call('INFO', 'server'), 'run_id') or '') .. history
if id == '' then
  return { 'anonymous', 0, 0, '' }
end

local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]
if known ~= id then
  -- Even a server that has been up for long may just have replaced another, so the uptime proves nothing.
  epoch = string.format('%.0f', now)
  first = known and '' or epoch
  set('server', id, 'epoch', epoch, 'first', first)
end
return { first == epoch and 'first' or 'read', epoch, now, value }
