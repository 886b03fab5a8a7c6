/** Scripts that cover the API and the conversions, one on each line. */
export const scripts = String.raw`return 10/2
return {tostring(10/2), 3.99, -3.99, 1e30, 0/0, 2^53, true, false, 'a\0b', {1, {2}}, type, nil, 1}
return 1, 2
return
return {KEYS, ARGV, ...}
local t = {} for i, n in ipairs{1234567890123456, 1e15, 1e19, 0.1, 1/3, 1/0, -5, 1800000000.123456} do t[i] = redis.call('echo', n) end return t
return string.format('%d %5.2f %s %x %#X %020d %-16i| %+d %% %u %o %q', 1.8e12, 1/3, 'a', 1.8e12, 2^40, -1.8e12, 2^33, 2^33, 2^33, 2^33, 'a"')
return {string.format('%d', -3.7), ('%03d'):format(7), string.format('%x', -1), string.format('%d', '1800000000000')}
return {pcall(function() return x end)}
return {tonumber('ffffffffff', 16), tonumber('4294967295'), tonumber('0x10'), tonumber('z', 36), tonumber(false)}
return redis.call('echo', true)
return redis.pcall('echo', {})
return redis.call()
return redis.call('get')
return redis.call('nonsense')
return {redis.call('ping'), #redis.call('time'), server.call('ping', 'a')}
return {pcall(redis.call, 'get')}
return {pcall(error, {err = 'A b'})}
return {pcall(function() error('x') end)}
return {xpcall(function() redis.call('get') end, function(e) return e.err end)}
error({err = 'A b'})
error('A b', 0)
error('x')
error()
error({})
error(redis.error_reply('MY own'))
return nil + 1
return {redis.error_reply('x'), redis.error_reply('a x'), redis.error_reply('-A x'), redis.error_reply()}
return {redis.status_reply('a\r\nb'), redis.status_reply(1), {err = 'x'}, {ok = 1}}
return {{double = 1.5}, {map = {a = 1}}, {set = {a = true}}, {big_number = '12'}, {verbatim_string = {format = 'txt', string = 'a'}}}
redis.setresp(3) redis.call('hset', KEYS[1], 'a', 1) return {true, false, redis.call('hgetall', KEYS[1]), type(redis.call('hget', KEYS[1], 'b'))}
redis.setresp(3) redis.call('zadd', KEYS[1], 1.5, 'a') return {redis.call('zrange', KEYS[1], 0, -1, 'withscores'), redis.call('zmscore', KEYS[1], 'a', 'b')}
redis.setresp(3) redis.call('sadd', KEYS[1], 'a') return redis.call('smembers', KEYS[1])
redis.setresp(4)
return {redis.call('msetnx', KEYS[1], 1, KEYS[1], 2), redis.call('msetnx', KEYS[1], 3), redis.call('get', KEYS[1])}
return {redis.pcall('rename', KEYS[1], KEYS[1]), redis.call('incr', KEYS[1]), redis.call('rename', KEYS[1], KEYS[1])}
redis.call('set', KEYS[1], 'kept') error('after a write')
x = 1
return x
redis.call = nil
string.format = nil
setmetatable(_G, {})
getmetatable(_G).__index = nil
retur x
return {redis.sha1hex(''), redis.sha1hex('a\0'), redis.sha1hex(1)}
return redis.sha1hex()
redis.log(redis.LOG_DEBUG, 'a') redis.set_repl(redis.REPL_ALL) return redis.replicate_commands()
return cjson.encode(cjson.decode('[1800000000000, 0.5, "\\u00e9/", null, {}, {"a": [true]}]'))
return cjson.decode('{')
return {cmsgpack.unpack(cmsgpack.pack(1.8e12, {1, 'a'}, -5))}
return cmsgpack.pack(1.8e12, 2^31, -2^40, 0.5)
return {struct.pack('>I4d', 7, 1.5), bit.band(0xff, 0x0f), bit.tohex(-1), math.floor(1.8e12 / 7), 1.8e12 % 7}
return loadstring('return 1')()
return {loadstring(string.dump(function() end)) == nil}
return coroutine.wrap(function() coroutine.yield(redis.call('incr', KEYS[1])) end)()
#!lua`
  .split('\n')
  .concat(
    '#!lua\nreturn 1',
    '#!lua flags=x\n',
    '#!x\n',
    '#!lua a\n',
    "#!lua flags=no-writes\nredis.call('del', KEYS[1])"
  )
