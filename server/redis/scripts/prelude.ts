/**
 * The Lua program that gives a new state the global variables of Valkey. A state serves one script, so the read-only
 * tables only reproduce Valkey's errors: the isolation of scripts does not depend on them.
 */
export const prelude = `
local script, libraries, null, keys, args, seed = ...
local globals, error, type = _G, error, type
local plainPcall, plainLoadstring, plainRawset, plainSetmetatable = pcall, loadstring, rawset, setmetatable

KEYS, ARGV = keys, args
bit, cmsgpack, redis, struct = libraries.bit, libraries.cmsgpack, libraries.redis, libraries.struct
-- The methods of strings are looked up in this table too.
string.format = libraries.base.format
tonumber = libraries.base.tonumber
os = {clock = os.clock}
math.randomseed(seed)

local function newCjson()
  local library = libraries.base.newCjson()
  library.new, library.null, library._NAME, library._VERSION = newCjson, null, 'cjson', '2.1.0'
  return library
end
cjson = newCjson()

redis.LOG_DEBUG, redis.LOG_VERBOSE, redis.LOG_NOTICE, redis.LOG_WARNING = 0, 1, 2, 3
redis.REPL_NONE, redis.REPL_AOF, redis.REPL_SLAVE, redis.REPL_REPLICA, redis.REPL_ALL = 0, 1, 2, 2, 3
redis.REDIS_VERSION, redis.REDIS_VERSION_NUM = '7.2.4', 0x070204

-- In Valkey, pcall returns the text of an error reply and not its table.
local function withErrorText(ok, ...)
  local thrown = ...
  if not ok and type(thrown) == 'table' and type(thrown.err) == 'string' then return false, thrown.err end
  return ok, ...
end
function pcall(...) return withErrorText(plainPcall(...)) end

-- Lua does not verify bytecode, which starts with the byte 27.
function loadstring(source, name)
  if type(source) == 'string' and source:byte() == 27 then return nil, 'bytecode is not allowed' end
  return plainLoadstring(source, name)
end

function load(read, name)
  local pieces = {}
  local ok, problem = plainPcall(function()
    for piece in read do
      if piece == '' then break end
      pieces[#pieces + 1] = piece
    end
  end)
  if not ok then return nil, problem end
  return loadstring(table.concat(pieces), name or '=(load)')
end

-- A read-only table is an empty view of the real one.
local isView = {}
local function refuse() error('Attempt to modify a readonly table', 2) end
local function readOnly(real)
  local view = plainSetmetatable({}, {__index = real, __newindex = refuse})
  isView[view] = true
  return view
end

local function unlessView(modify)
  return function(target, ...)
    if isView[target] then error('Attempt to modify a readonly table', 0) end
    return modify(target, ...)
  end
end
rawset, setmetatable = unlessView(plainRawset), unlessView(plainSetmetatable)

local plainGetmetatable = getmetatable
function getmetatable(value)
  local metatable = plainGetmetatable(value)
  if isView[value] or type(value) == 'string' then return readOnly(metatable) end
  return metatable
end

for _, name in ipairs{'bit', 'cjson', 'cmsgpack', 'coroutine', 'math', 'os', 'redis', 'string', 'struct', 'table'} do
  globals[name] = readOnly(globals[name])
end
server = redis
_G = readOnly(globals)

-- The script, and all code that it loads, gets the view as its global variables.
setfenv(0, _G)
setfenv(script, _G)
dofile, loadfile, print, getfenv, setfenv, newproxy = nil
plainSetmetatable(globals, {__index = function(_, name)
  error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
end})
`
