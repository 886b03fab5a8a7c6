import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { runAnneal } from '../../processes/harness/run-anneal.ts'
import { lacksValkey, openPipeline, startValkey } from '../../server/redis/differential/valkey.ts'
import { redisPortOf } from '../../server/redis/redis-client.ts'

const keys = [
  'plain',
  '',
  '\xff',
  '\xfe',
  '\xef\xbf\xbd',
  '\xac\xed\0\x05\xc3\xa9',
  '\xed\xb3\xbe',
  '..'
]
const many = Array.from({ length: 600 }, (_, i) => `many:${i}`)
const writes = [
  ...[...keys, ...many].map((key) => ['SET', key, `\xff${key}`]),
  ['SET', 'late', '', 'PXAT', '9000000000000000000'],
  ['HSET', 'hash', 'name', 'Ada', '\xff', '\0'],
  ['EXPIREAT', 'hash', '4000000000'],
  ['SADD', 'set', 'a', '\x80'],
  ['ZADD', 'zset', '-inf', 'a', '0.1', 'b', 'inf', 'c'],
  ['RPUSH', 'list', 'a'],
  ['XADD', 'stream', '*', 'a', 'b'],
  ['HSETEX', 'volatile', 'EX', '9999', 'FIELDS', '1', 'a', 'b'],
  ['SETRANGE', 'large', '2000000', 'x'],
  ['SET', 'k'.repeat(2000), 'x']
]
const reads = [
  ['MGET', ...keys, ...many],
  ['PTTL', 'plain'],
  ['HGETALL', 'hash'],
  ['SMEMBERS', 'set'],
  ['ZRANGE', 'zset', '0', '-1', 'WITHSCORES']
]

test('the keys of a Valkey survive an import, an export and a backup', {
  skip: lacksValkey
}, async (t) => {
  const port = await startValkey(t, '--requirepass', 'hunter/2')
  const valkey = await openPipeline(t, port)
  await valkey([
    ['AUTH', 'hunter/2'],
    ['SELECT', '3'],
    ['SET', 'other', 'v'],
    ['SELECT', '0'],
    ...writes
  ])
  const cluster = await ClusterProcess.start({ servesRedis: true })
  t.after(() => cluster.stop())
  const redis = await openPipeline(t, redisPortOf(cluster.node(2)))
  const env = { ANNEAL_NODE: cluster.urls.join(), REDISCLI_AUTH: 'hunter/2' }
  const anneal = async (args: string[], stdin = '') => {
    const { exitCode, stdout, stderr } = await runAnneal(args, { env, stdin: Buffer.from(stdin) })
    assert.equal(exitCode, 0, stderr)
    return String(stdout)
  }
  const startMs = Date.now()
  const expectCopyIn = async (database: string) => {
    const [, expiry = '', ...replies] = await redis([
      ['SELECT', database],
      ['PEXPIRETIME', 'hash'],
      ...reads
    ])
    assert.deepEqual(replies, await valkey(reads))
    assert.ok(Math.abs(Number(expiry.slice(1)) - 4e12) <= Date.now() - startMs, expiry)
  }

  const shown = await runAnneal(['import', `redis://:mistaken@127.0.0.1:${port}`], { env })
  assert.equal(shown.exitCode, 2)
  assert.match(shown.stderr, /take the password out of the URL/)
  assert.doesNotMatch(shown.stderr, /mistaken/)
  const refused = await runAnneal(['import', `redis://127.0.0.1:${port}`], {
    env: { ...env, REDISCLI_AUTH: 'mistaken' }
  })
  assert.match(refused.stderr, /cannot read from the Redis server at .*WRONGPASS/)
  assert.doesNotMatch(refused.stderr, /mistaken/)

  const { written, skipped } = JSON.parse(
    await anneal(['import', `redis://127.0.0.1:${port}`, '--json', '--partial', '--verify'])
  )
  assert.deepEqual(skipped, {
    list: 1,
    stream: 1,
    'hash with expiring fields': 1,
    'too large': 2,
    'expiry too far away': 1
  })
  assert.equal(written, keys.length + many.length + 4)
  await expectCopyIn('0')
  assert.equal(await anneal(['get', 'redis-3', 'other']), 'v')

  const exported = await anneal(['export', 'redis-0'])
  assert.ok(exported.includes(String.raw`"text":"[[\"name\",\"Ada\"]`))
  await anneal(['import', '--into', 'redis-1'], exported)
  await expectCopyIn('1')

  const target = join(cluster.directory, 'backups')
  await anneal(['backup', 'create', target])
  await anneal(['backup', 'restore', target, '--bucket', 'redis-0', '--into', 'redis-2'])
  await expectCopyIn('2')
})
