-- An operation on one field of the hash KEYS[1]. The arguments are the operation, the field and the client's id, followed by
--
--     read
--     swap      the epoch, the old value, the new value, the client's longest TTL, and further fields with their values
--     reserve   since when the client has been losing swaps, the duration
--
-- Returns a status, the epoch, the time, the values, whether the server is part of a cluster, `max_ttl`, and whether the key may be split.
-- Times are in microseconds, and a missing old value is empty. The hash has these fields:
--
--     KEY              the value of a key, or its marker if it is split (see `split.rs`)
--     KEY.SUBKEY       the value of a subkey. A read of `KEY.*` returns all of them
--     reserved:FIELD   a reservation, with its `since`, its end and its client
--     server, epoch    the server that has begun the epoch, and when
--     max_ttl          the longest TTL of all clients
--     new              the `run_id` of a server that an operator has set up as new
--     split            `yes` if keys may be split. In a hash that release 7 has created, only an operator sets that
local operation, key, client = ARGV[1], ARGV[2], ARGV[3]

local function status(name)
  return { name, 0, 0, {}, 0, '', 0 }
end

local function subkey_values(parent)
  local fields, values = {}, {}
  for number = 0, 255 do
    table.insert(fields, parent .. '.' .. number)
  end
  for _, value in ipairs(redis.call('HMGET', KEYS[1], unpack(fields))) do
    if value then
      table.insert(values, value)
    end
  end
  return values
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
local parent = string.match(key, '^(%d+)%.')
local known, epoch, max_ttl, split, value, reservation, marker =
  unpack(redis.call('HMGET', KEYS[1], 'server', 'epoch', 'max_ttl', 'split', key, reserved, parent or 'split'))
local is_split = parent and marker and string.byte(marker) == 2
if parent then
  -- No swap expects a marker, so none succeeds on a subkey whose key isn't split.
  value = is_split and (value or string.sub(marker, 2)) or '\2'
end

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
  if not is_known or epoch ~= ARGV[4] or (value or '') ~= ARGV[5] or rival() or ARGV[8] and split ~= 'yes' then
    return status('conflict')
  end
  if not max_ttl then
    set('max_ttl', ARGV[7])
  elseif max_ttl ~= ARGV[7] then
    return { 'max_ttl', 0, 0, {}, 0, max_ttl, 0 }
  end
  if reservation and reservation ~= '' then
    set(reserved, '')
  end
  set(key, ARGV[6], unpack(ARGV, 8))
  return status('swapped')
end

local memory = redis.call('INFO', 'memory')
if field(memory, 'maxmemory') ~= '0' and string.find(field(memory, 'maxmemory_policy') or '', '^allkeys') then
  return status('evicts')
end
local run = field(redis.call('INFO', 'server'), 'run_id') or ''
local id = run .. history
if id == '' then
  return status('anonymous')
end

local now = clock()
if known ~= id then
  -- Even a server that has been up for long may just have been flushed, or have replaced another. Only the set-up proves that it is new,
  -- and only for this process: a snapshot or a replica may have the set-up without the leases that followed.
  local set_up = not known and run ~= '' and redis.call('HMGET', KEYS[1], 'new')[1]
  local is_new = set_up and string.find(set_up, run, 1, true)
  -- No TTL and lock delay add up to more than 60 days.
  epoch = string.format('%.0f', is_new and now - 60 * 86400 * 1000000 or now)
  set('server', id, 'epoch', epoch, 'split', split or known and 'no' or 'yes')
end
local is_cluster = field(redis.call('INFO', 'cluster'), 'cluster_enabled') == '1'
local values = { value or nil }
if parent and key == parent .. '.*' then
  values = is_split and subkey_values(parent) or { marker or nil }
end
return { 'read', epoch, now, values, is_cluster and 1 or 0, max_ttl or '', not parent and split == 'yes' and 1 or 0 }
