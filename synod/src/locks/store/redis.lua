-- Reads the field ARGV[1] of the hash KEYS[1]. With four arguments, sets it to ARGV[4] if the epoch is ARGV[2] and the value is ARGV[3].
-- Returns a status, the epoch and the time in microseconds, and the value. A missing value is empty.

local function field(section, name)
  return string.match(section, '\n' .. name .. ':([^\r]*)')
end

local server, replication = redis.call('INFO', 'server'), redis.call('INFO', 'replication')
local memory = redis.call('INFO', 'memory')
if field(replication, 'role') ~= 'master' then
  return { 'replica', 0, 0, '' }
end
if field(redis.call('INFO', 'cluster'), 'cluster_enabled') == '1' then
  return { 'cluster', 0, 0, '' }
end
if field(memory, 'maxmemory') ~= '0' and string.find(field(memory, 'maxmemory_policy') or '', '^allkeys') then
  return { 'evicts', 0, 0, '' }
end

local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]
-- The first id changes with each restart, and the second with each promotion.
local id = (field(server, 'run_id') or '') .. (field(replication, 'master_replid') or '')
if id == '' then
  return { 'anonymous', 0, 0, '' }
end

local known, epoch, value = unpack(redis.call('HMGET', KEYS[1], 'server', 'epoch', ARGV[1]))
if known ~= id then
  -- Even a server that has been up for long may just have replaced another, so the uptime proves nothing.
  epoch = string.format('%.0f', now)
  redis.call('HSET', KEYS[1], 'server', id, 'epoch', epoch)
end

value = value or ''
if #ARGV == 1 then
  return { 'read', epoch, now, value }
end
if epoch ~= ARGV[2] or value ~= ARGV[3] then
  return { 'conflict', epoch, now, '' }
end
redis.call('HSET', KEYS[1], ARGV[1], ARGV[4])
return { 'swapped', epoch, now, '' }
