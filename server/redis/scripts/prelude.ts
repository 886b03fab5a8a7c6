/**
 * The Lua program that runs one script. It gives the script the API of Valkey where the engine's own differs. The engine's
 * globals are read-only, so the script gets the replacements as local variables. `LuaSandbox` answers the calls of `host`.
 */
export const prelude = `
local host, setresp, sha1hex = redis.pcall, redis.setresp, redis.sha1hex
local enginePcall, format, tonumber32 = pcall, string.format, tonumber
local redis, string = setmetatable({}, {__index = redis}), setmetatable({}, {__index = string})
local protocol = 2

-- Converts a number that is an argument of a command, as Valkey does. Adding 0 turns -0 into 0.
local function textOf(number)
  if number % 1 == 0 and math.abs(number) <= 2^62 then return format('%.0f', number + 0) end
  return host('#double', struct.pack('<d', number))
end

-- Runs a command, and returns its reply or a table with the field err.
local function call(...)
  local words = {...}
  for i = 1, select('#', ...) do
    local kind = type(words[i])
    if kind == 'number' then words[i] = textOf(words[i])
    elseif kind ~= 'string' then return {err = 'ERR Command arguments must be strings or integers'} end
  end
  local reply = host(unpack(words))
  if protocol == 2 then return reply end
  -- The engine turns a null into false. In RESP3, Valkey turns it into nil.
  if type(reply) == 'table' then
    for i = 1, #reply do reply[i] = reply[i] or nil end
  end
  return reply or nil
end

redis.pcall = call
function redis.call(...)
  local reply = call(...)
  if type(reply) == 'table' and reply.err then error(reply) end
  return reply
end

function redis.setresp(version)
  if version ~= 2 and version ~= 3 then error({err = 'ERR RESP version must be 2 or 3.'}) end
  setresp(version)
  protocol = version
end

function redis.sha1hex(...)
  if select('#', ...) ~= 1 then error({err = 'ERR wrong number of arguments'}) end
  local text = ...
  if type(text) ~= 'string' and type(text) ~= 'number' then text = '' end
  return sha1hex(text)
end

function redis.status_reply(...)
  if select('#', ...) == 1 and type(...) == 'string' then return {ok = ...} end
  return {err = 'ERR wrong number or type of arguments'}
end

function redis.error_reply(...)
  local reply = redis.status_reply(...)
  if reply.err then return reply end
  local text = reply.ok:gsub('^%-', '')
  return {err = text:find(' ') and text or 'ERR ' .. text}
end

function redis.replicate_commands() return true end
function redis.set_repl() end
redis.REPL_NONE, redis.REPL_AOF, redis.REPL_SLAVE, redis.REPL_REPLICA, redis.REPL_ALL = 0, 1, 2, 2, 3
redis.REDIS_VERSION, redis.REDIS_VERSION_NUM = '7.2.4', 0x070204

-- Replaces the engine's marker for an unknown global variable with the message of Valkey.
local function worded(text)
  return (text:gsub('__RLUA_E__:global%-read:(.*)', "Script attempted to access nonexistent global variable '%1'"))
end

-- Converts the results of the engine's pcall. In Valkey, pcall returns the text of an error reply and not its table.
local function plainError(ok, ...)
  if not ok and type(...) == 'string' then return false, worded(...) end
  if not ok and type(...) == 'table' and type((...).err) == 'string' then return false, (...).err end
  return ok, ...
end
local function pcall(...) return plainError(enginePcall(...)) end

-- A C long has 32 bits in WebAssembly, which would cut off a time in milliseconds in the next two functions.
function string.format(pattern, ...)
  local values, i = {...}, 0
  local widened = string.gsub(pattern, '%%([-+ #0]*)(%d?%d?)(%.?%d?%d?)(.)', function(flags, width, precision, letter)
    if letter == '%' then return end
    i = i + 1
    local number = string.find('diuoxX', letter, 1, true) and tonumber32(values[i])
    if not number or (number >= 0 and number < 2^31) then return end
    values[i] = host('#integer', struct.pack('<d', number), flags, width, precision, letter)
    return '%s'
  end)
  return format(widened, unpack(values, 1, select('#', ...)))
end

local function tonumber(text, base)
  local number = tonumber32(text, base)
  -- In a base other than 10, the engine returns this number for all larger ones.
  if number ~= 2^32 - 1 or (base or 10) == 10 then return number end
  number = 0
  for digit in string.gmatch(text, '%w') do number = number * base + (tonumber32(digit, base) or 0) end
  return math.min(number, 2^64)
end

-- Turns a script's result into integers, strings, and lists that start with their kind.
local function tagged(value, depth)
  local kind = type(value)
  if kind == 'string' then return value end
  -- Valkey's cast to 64 bits gives the lowest integer for a number that is out of range.
  if kind == 'number' then return math.abs(value) < 2^63 and value or -2^63 end
  if kind == 'boolean' and protocol == 3 then return {tostring(value)} end
  if kind ~= 'table' then return value == true and 1 or {'null'} end
  if depth > 100 then return {'error', 'ERR reached lua stack limit'} end
  local function has(name, wanted) return type(rawget(value, name)) == wanted end
  if has('err', 'string') then return {'error', value.err} end
  if has('ok', 'string') then return {'status', value.ok} end
  if has('double', 'number') then return {'double', struct.pack('<d', value.double)} end
  if has('big_number', 'string') then return {'bigNumber', value.big_number} end
  if has('verbatim_string', 'table') then return {'verbatim', tostring(value.verbatim_string.string)} end
  local shape = 'array'
  if has('map', 'table') then shape = 'map' elseif has('set', 'table') then shape = 'set' end
  local list = {shape}
  if shape == 'array' then
    for i, item in ipairs(value) do list[i + 1] = tagged(item, depth + 1) end
    return list
  end
  for name, item in pairs(value[shape]) do
    list[#list + 1] = tagged(name, depth + 1)
    if shape == 'map' then list[#list + 1] = tagged(item, depth + 1) end
  end
  return list
end

local function readOnly(library)
  local function refuse() error('Attempt to modify a readonly table', 2) end
  return setmetatable({}, {__index = library, __newindex = refuse})
end

local api, strings = readOnly(redis), readOnly(string)
local engineLoadstring, loadstring, load = loadstring

-- Compiles the script, or code that it loads, with the replacements above in scope. Returns nil and a message if it fails.
function loadstring(source, name)
  local compiled, problem = engineLoadstring(source, name)
  if not compiled then return nil, problem end
  if string.find(source, 'format', 1, true) and host('#check', string.dump(compiled)) ~= 1 then return nil, 'refused' end
  -- The declaration is on the first line of the source, so that the line numbers stay.
  local locals = 'local redis, server, string, pcall, tonumber, loadstring, load = ... '
  local bind = assert(engineLoadstring(locals .. 'return function(...) ' .. source .. '\\nend', name or source))
  return bind(api, api, strings, pcall, tonumber, loadstring, load)
end

function load(read, name)
  local pieces = {}
  local ok, problem = enginePcall(function()
    for piece in read do
      if piece == '' then break end
      pieces[#pieces + 1] = piece
    end
  end)
  if not ok then return nil, problem end
  return loadstring(table.concat(pieces), name or '=(load)')
end

-- Undoes all that an earlier script can have changed in this engine.
local function reset(seed)
  math.randomseed(seed)
  collectgarbage('setpause', 200)
  collectgarbage('setstepmul', 200)
  -- A full collection is slow, so it runs only if earlier scripts have left much garbage.
  local garbageKibMax = 4096
  collectgarbage(gcinfo() > garbageKibMax and 'collect' or 'restart')
  cjson.encode_sparse_array(false, 2, 10)
  cjson.encode_number_precision(14)
  cjson.encode_keep_buffer(true)
  cjson.encode_invalid_numbers(false)
  cjson.decode_invalid_numbers(true)
  cjson.decode_array_with_array_mt(false)
  -- Valkey allows 1000 levels, which overflow the engine's C stack.
  cjson.encode_max_depth(200)
  cjson.decode_max_depth(200)
end

local source, seed, mayRun = unpack(host('#script'))
reset(seed)
local script, problem = loadstring(source, '@user_script')
if not script then return {'error', 'ERR Error compiling script (new function): ' .. problem} end
-- SCRIPT LOAD only compiles the script.
if mayRun == 0 then return {'null'} end

-- The engine has no debug library. But error() puts the position of a stack frame before its message, which gives the line.
local line
local ok, result = xpcall(script, function(thrown)
  for level = 2, 8 do line = line or select(2, enginePcall(error, '', level)):match('^user_script:(%d+)') end
  return thrown
end)

-- The engine checks its instruction limit every 1000 instructions. If the script has caught that error, this loop raises it again.
for _ = 1, 1000 do end

if ok then return tagged(result, 0) end
-- A tail call leaves no frame to take the line from, so the line is known only in a script of one line.
if not line then line = source:find('\\n') and '?' or 1 end
local text
if type(result) == 'table' then text = result.err or 'ERR unknown error' else text = 'ERR ' .. tostring(result) end
return {'error', worded(tostring(text)) .. ' script: on @user_script:' .. line .. '.'}
`
