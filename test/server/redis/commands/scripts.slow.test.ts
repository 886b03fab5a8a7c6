import assert from 'node:assert/strict'
import { test } from 'node:test'
import { handlers } from '../../../../server/redis/handlers/table.ts'
import { scriptRunner } from '../../../../server/redis/scripts/script-runner.ts'
import { LocalKey } from './local-key.ts'

const stopped =
  /^-ERR the script was stopped and has changed nothing, because .*; see docs\/reference\/redis.md/
const runaways = {
  'a loop': 'while true do end',
  'a loop inside pcall': 'while true do pcall(function() while true do end end) end',
  'a loop whose error is caught': 'pcall(function() while true do end end)',
  'a loop in an error handler': 'xpcall(error, function() while true do end end)',
  'a loop of errors': 'while true do pcall(error) end',
  'a loop of commands': "while true do redis.pcall('hincrby', KEYS[1], 'n', 1) end",
  'a loop of wrong commands': "while true do redis.pcall('get', KEYS[1]) end",
  'a loop of huge floats': "while true do redis.pcall('hincrbyfloat', KEYS[1], 'n', '1e-4900') end",
  'a loop of copies': "local s = ('x'):rep(1e6) while true do local t = s .. 'y' end",
  'a pattern that backtracks': "string.find(('a'):rep(99), ('a*'):rep(20) .. 'b')",
  'a pattern that recurses': "string.find(('a'):rep(3e5), ('a?'):rep(3e5))",
  'recursion through C': "local function f() string.gsub('a', '.', f) end f()",
  'a string that doubles': "local s = 'x' while true do pcall(function() s = s .. s end) end",
  'a table that grows': 'local t = {} while true do t[#t + 1] = {} end',
  'a result that contains itself twice': 'local t = {} t[1] = t t[2] = t return t',
  'a refused command': "redis.pcall('publish', 'channel', 'a')",
  'a command on the whole database': "redis.pcall('keys', '*')",
  'a rename to another key': "redis.pcall('rename', KEYS[1], 'other')",
  'an MSETNX with another key': "redis.pcall('msetnx', KEYS[1], 'a', 'other', 'b')",
  'a key that is not declared': "pcall(redis.call, 'del', KEYS[1], 'other')"
}

for (const [name, source] of Object.entries(runaways)) {
  test(`${name} is stopped, and the commands around it are unharmed`, async () => {
    const [before, reply = '', after] =
      (await new LocalKey().list(
        [
          ['HSET', 'k', 'a', 'before'],
          ['EVAL', `redis.call('hset', KEYS[1], 'a', 'lost') ${source}`, '1', 'k'],
          ['EVAL', "return redis.call('hvals', KEYS[1])", '1', 'k']
        ],
        { isTransaction: true }
      )) ?? []
    assert.match(reply, stopped)
    assert.deepEqual([before, after], [':1\r\n', '*1\r\n$6\r\nbefore\r\n'])
  })
}

test('a script may call every command that works on one key', async () => {
  for (const { name, arity, keys, group } of handlers.values()) {
    if (keys?.[0] !== 1 || group === 'transactions') continue
    const words = [name, ...Array(Math.abs(arity) - 1).fill('k')]
    assert.equal(
      await new LocalKey().script('return redis.pcall(unpack(ARGV))', ...words),
      await new LocalKey().run(...words),
      name
    )
  }
})

test('memory has a limit of its own', async () => {
  const source = `local s = ('x'):rep(1e6) return s${' .. s'.repeat(80)}`
  assert.match(await new LocalKey().script(source), /more than 64 MiB of memory/)
})

test('endless recursion in Lua is an ordinary error', async () => {
  assert.match(
    await new LocalKey().script('local function f() return 1 + f() end f()'),
    /^-ERR user_script:1: stack overflow/
  )
})

test('an endless script is stopped by its instructions or by its deadline, and the next one has the whole limit', async () => {
  const key = new LocalKey()
  const count = 'local n = 0 for i = 1, tonumber(ARGV[1]) do n = n + 1 end return n'
  assert.match(await key.script(count, '1e12'), /more than 10000000 instructions/)
  assert.match(await key.script(runaways['a loop inside pcall']), /more than 1000 ms/)
  assert.equal(await key.script(count, '2e6'), ':2000000\r\n')
})

test('a short script goes before the waiting scripts of a connection that has sent a long one', async () => {
  const finished: string[] = []
  const send = async (connection: string, source: string) => {
    const key = Object.assign(new LocalKey(), { sender: { token: 'a', connection } })
    await key.script(source)
    finished.push(connection)
  }
  const long = () => send('long', 'while true do end')
  await Promise.all([long(), long(), long(), send('short', 'return 1')])
  assert.deepEqual(finished, ['long', 'short', 'long', 'long'])
})

test('the scripts of two tokens run in different engines', async () => {
  const key = new LocalKey()
  const usedKib = async () =>
    Number.parseInt((await key.run('EVAL', 'return gcinfo()', '0')).slice(1), 10)
  await key.script("collectgarbage() collectgarbage('stop') local garbage = ('x'):rep(2e6)")
  key.sender = { ...key.sender, token: 'b' }
  assert.ok((await usedKib()) < 1000)
})

test('deeply nested JSON is an ordinary error', async () => {
  const source = "return cjson.encode(cjson.decode(('['):rep(ARGV[1]) .. (']'):rep(ARGV[1]))):len()"
  assert.equal(await new LocalKey().script(source, '200'), ':400\r\n')
  assert.match(await new LocalKey().script(source, '999'), /too many nested/)
})

test('a script leaves nothing behind for the next one', async () => {
  const key = new LocalKey()
  await key.script('cjson.encode_number_precision(1) redis.setresp(3) math.randomseed(1)')
  assert.equal(
    await key.script('return {cjson.encode(1.25), false}'),
    '*2\r\n$4\r\n1.25\r\n$-1\r\n'
  )
  const draw = () => key.script('return {math.random(2^30), math.random(2^30)}')
  assert.notEqual(await draw(), await draw())
})

test('a script cannot reach the host', async () => {
  for (const name of [
    'io',
    'require',
    'package',
    'dofile',
    'loadfile',
    'debug',
    'print',
    'getfenv'
  ]) {
    assert.match(await new LocalKey().script(`return ${name}`), /nonexistent global variable/)
  }
  assert.equal(
    await new LocalKey().script('return os.getenv or os.execute or os.exit or 1'),
    ':1\r\n'
  )
})

test('TIME is the time of the round', async () => {
  const key = Object.assign(new LocalKey(), { nowMs: 1_800_000_000_123 })
  assert.equal(
    await key.script("return table.concat(redis.call('time'), ' ')"),
    '$17\r\n1800000000 123000\r\n'
  )
})

test('a script handles a value of the largest size', async () => {
  const source = "redis.call('set', KEYS[1], ARGV[1]) return #redis.call('get', KEYS[1])"
  assert.equal(await new LocalKey().script(source, 'x'.repeat(2 ** 20)), ':1048576\r\n')
})

test('checking a script compiles it without running it', async () => {
  const { sender } = new LocalKey()
  const job = {
    sender,
    mode: 'compile',
    value: null,
    nowMs: 0,
    valueBytesMax: 0,
    protocol: 2
  } as const
  const check = async (source: string) =>
    Buffer.from((await scriptRunner.run({ ...job, args: [source, '0'] })).reply).toString()
  assert.equal(await check('error()'), '$-1\r\n')
  assert.match(await check('retur 1'), /Error compiling script/)
})
