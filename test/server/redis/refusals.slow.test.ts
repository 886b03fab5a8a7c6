import assert from 'node:assert/strict'
import { test } from 'node:test'
import { AnnealClient } from '../../../client/index.ts'
import { type RefusalReason, refusalReasons } from '../../../core/redis-refusals.ts'
import { run } from '../../cli/fake-terminal.ts'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { rootToken } from '../../processes/harness/root-token.ts'
import { redisClient, type Send } from './redis-client.ts'

type Commands = Parameters<Send>

const range = (length: number) => Array.from({ length }, (_, i) => i)
const multi = (...commands: Commands): Commands => ['MULTI', ...commands, 'EXEC']
const script = (source: string) => ['EVAL', source, '1', 'secret']
const sets = range(17).map((i) => `SET secret${i} secret`)
const large = 'x'.repeat(2000)

/** Each list of commands has one refusal. */
const refused: readonly (readonly [RefusalReason, Commands])[] = [
  ['not_atomic', multi(...sets)],
  [
    'not_atomic',
    [
      `MSET ${range(17)
        .map((i) => `secret${i} 1`)
        .join(' ')}`
    ]
  ],
  ['not_atomic', [...multi('SET secret 1', 'SELECT 1', 'SET secret 1')]],
  ['several_keys', ['SUNION secret other']],
  ['several_keys', ['WATCH secret other', ...multi()]],
  ['several_keys', ['WATCH secret', ...multi(...sets)]],
  ['several_keys', multi('EVAL secret 2 secret other')],
  ['several_keys', [script("return redis.call('get', 'other')")]],
  ['unsupported', ['secret secret']],
  ['unsupported', ['CLIENT TRACKING on']],
  ['unsupported', multi('LPUSH secret 1')],
  ['unsupported', [script("return redis.pcall('lpush', KEYS[1], 1)")]],
  ['unsupported', multi('GET other', script("return redis.call('json.get', KEYS[1])"))],
  ['key_too_large', [`GET secret${large}`]],
  ['value_too_large', [`SET secret ${large}`]],
  ['value_too_large', [`MSET secret ${large} other 1`]],
  ['value_too_large', multi(`APPEND secret ${large}`, 'GET other')],
  ['value_too_large', [script("return redis.call('set', KEYS[1], string.rep('x', 2000))")]],
  ['command_too_large', multi(...range(10).map(() => `ECHO ${large.repeat(55)}`))],
  ['fixed_limit', [`DEL${' secret'.repeat(10_001)}`]],
  ['fixed_limit', multi(...range(101).map(() => 'PING'))],
  ['fixed_limit', ['SADD secrets 1', 'SRANDMEMBER secrets -10001']],
  ['fixed_limit', [script('while true do end')]]
]

test('each refusal is counted by its reason, logged once, and explained by the doctor', async (t) => {
  const cluster = await ClusterProcess.start({
    nodes: 1,
    servesRedis: true,
    needsTokens: true,
    set: ['limits.maxValueBytes=1024', 'limits.maxInFlightBytes=1048576']
  })
  t.after(() => cluster.stop())
  const node = cluster.node(1)
  const admin = new AnnealClient({ nodes: [node.url], token: rootToken })
  const send = await redisClient(t, node, rootToken)
  const counts = async () => {
    const headers = { authorization: `Bearer ${rootToken}` }
    const metrics = await (await fetch(`${node.url}/metrics`, { headers })).text()
    const series = metrics.matchAll(
      /^anneal_redis_refused_commands_total\{reason="(.*)"\} (\d+)$/gm
    )
    return Object.fromEntries(series.map(([, reason, count]) => [reason, Number(count)]))
  }
  const expected = Object.fromEntries(refusalReasons.map((reason) => [reason, 0]))
  const expect = async (reason: RefusalReason, replies: readonly string[]) => {
    expected[reason] += replies.length
    assert.deepEqual(await counts(), expected, replies.join().slice(0, 500))
  }

  await send('SET kept 1', 'SADD kept 1', 'GET', 'CLIENT NEWER', 'EXEC')
  await send(...multi(...range(17).map((i) => `DEL secret${i}`)))
  assert.deepEqual(await counts(), expected)
  for (const [reason, commands] of refused) await expect(reason, [(await send(...commands)).join()])

  const { token } = await admin.createToken('shop', { role: 'read', requestsPerSecond: 1 })
  const reader = await redisClient(t, node, token)
  await expect('forbidden', await reader('SET secret 1'))
  const replies = await reader(...range(20).flatMap(() => ['GET kept', ...multi('GET kept')]))
  const limited = replies.filter((reply) => reply.startsWith('-'))
  await expect('rate_limit', limited)

  await admin.setBucket('redis-0', { maxKeys: 1 })
  await node.until('is full', async () => (await send('SET kept 1')).join().startsWith('-OOM'))
  await expect('quota', ['SET'])
  for (const commands of [multi('SET a 1', 'SET b 1'), [script("redis.call('set', KEYS[1], 1)")]])
    await expect('quota', [(await send(...commands)).join()])

  const lines = () => node.log.filter(({ msg }) => msg.startsWith('refused a Redis command'))
  await node.until('logs them', async () => lines().length >= refusalReasons.length)
  assert.deepEqual(
    lines()
      .map(({ reason }) => reason)
      .sort(),
    refusalReasons.toSorted()
  )
  assert.partialDeepStrictEqual(lines()[0], { reason: 'not_atomic', command: 'exec' })
  assert.doesNotMatch(JSON.stringify(lines()), /secret/)

  let report = ''
  await node.until('reports them', async () => {
    report = (await run(['doctor', '--node', node.url], { env: { ANNEAL_TOKEN: rootToken } }))
      .stdout
    return /for\s+a\s+quota/.test(report)
  })
  assert.match(report, /^note +redis refusals +since its start, n1 has refused 3 Redis commands/m)
  for (const setting of ['redis.multiAcrossKeys', 'maxKeys', 'limits.maxValueBytes'])
    assert.ok(report.includes(setting), setting)
})
