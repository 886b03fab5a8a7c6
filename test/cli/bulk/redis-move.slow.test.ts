import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { collectionMembersMax } from '../../../core/limits.ts'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { freePorts } from '../../processes/harness/free-ports.ts'
import { lacksValkey, openPipeline, startValkey } from '../../server/redis/differential/valkey.ts'
import { run } from '../fake-terminal.ts'

const withValkey = { skip: lacksValkey, timeout: 120_000 }
let cluster: ClusterProcess

before(async () => {
  cluster = await ClusterProcess.start({ nodes: 1 })
})

after(() => cluster?.stop())

const anneal = (...args: string[]) => run([...args, '--node', cluster.node(1).url])
const importFrom = (port: number, bucket: string, ...flags: string[]) =>
  anneal('import', `redis://127.0.0.1:${port}`, '--into', bucket, ...flags)

async function startShard(t: TestContext) {
  const [busPort = 0] = await freePorts(1)
  const file = join(tmpdir(), `anneal-shard-${process.pid}-${busPort}.conf`)
  const flags = [
    '--cluster-enabled',
    'yes',
    '--cluster-port',
    `${busPort}`,
    '--cluster-config-file',
    file
  ]
  const port = await startValkey(t, ...flags)
  t.after(() => rm(file, { force: true }))
  return { port, busPort, send: await openPipeline(t, port) }
}

test('an import reads all shards of a Redis Cluster', withValkey, async (t) => {
  const [a, b] = [await startShard(t), await startShard(t)]
  await a.send([['CLUSTER', 'ADDSLOTSRANGE', '0', '8000']])
  assert.match((await importFrom(a.port, 'shards')).stderr, /only 8001 of the 16384 slots/)
  await b.send([
    ['CLUSTER', 'ADDSLOTSRANGE', '8001', '16383'],
    ['CLUSTER', 'MEET', '127.0.0.1', `${a.port}`, `${a.busPort}`]
  ])
  for (const { send } of [a, b]) {
    while (!(await send([['CLUSTER', 'INFO']])).join().includes('cluster_state:ok')) await sleep(50)
    await send(Array.from({ length: 100 }, (_, i) => ['SET', `k${i}`, 'v']))
  }
  const { exitCode, stdout } = await importFrom(a.port, 'shards', '--verify')
  assert.deepEqual([exitCode, stdout], [0, 'imported 100 keys, compared 100\n'])
})

test(
  'a dry run lists what cannot be carried over, and an import then needs --partial',
  withValkey,
  async (t) => {
    const port = await startValkey(t)
    await (await openPipeline(t, port))([
      ['SET', 'plain', 'v'],
      ['SET', 'late', 'v', 'PXAT', '9000000000000000000'],
      ['SETRANGE', 'large', '2000000', 'x'],
      ...Array.from({ length: 12 }, (_, i) => ['RPUSH', `list${i}`, 'a'])
    ])
    const dry = await importFrom(port, 'lossy', '--dry-run')
    assert.deepEqual([dry.exitCode, dry.stderr.match(/: list$/gm)?.length], [1, 12])
    assert.match(dry.stderr, /skipped lossy\/large: too large/)
    assert.match(dry.stderr, /skipped lossy\/late: expiry too far away/)
    assert.match(dry.stdout, /^would import 1 key,/)
    assert.equal((await anneal('ls', 'lossy')).stdout, '')
    const real = await importFrom(port, 'lossy')
    assert.deepEqual([real.exitCode, real.stderr.match(/: list$/gm)?.length], [1, 12])
    assert.equal((await anneal('ls', 'lossy')).stdout, 'plain\n')
    assert.equal((await importFrom(port, 'lossy', '--partial', '--verify')).exitCode, 0)
  }
)

test('an import names and skips a collection with too many members', withValkey, async (t) => {
  const port = await startValkey(t)
  const members = Array.from({ length: collectionMembersMax + 1 }, (_, i) => String(i))
  await (await openPipeline(t, port))([
    ['SADD', 'fits', ...members.slice(1)],
    ['SADD', 'set', ...members],
    ['HSET', 'hash', ...members.flatMap((member) => [member, ''])],
    ['ZADD', 'zset', ...members.flatMap((member) => ['0', member])]
  ])
  const { exitCode, stderr } = await importFrom(port, 'crowded')
  assert.equal(exitCode, 1)
  for (const key of ['set', 'hash', 'zset'])
    assert.ok(stderr.includes(`skipped crowded/${key}: too many members`), stderr)
  assert.equal((await anneal('ls', 'crowded')).stdout, 'fits\n')
})

test('an import fails if it may not read the expiries of fields', withValkey, async (t) => {
  const port = await startValkey(t)
  await (await openPipeline(t, port))([
    ['HSETEX', 'volatile', 'EX', '9999', 'FIELDS', '1', 'a', 'b'],
    ['ACL', 'SETUSER', 'default', '-hpttl']
  ])
  const { exitCode, stderr } = await importFrom(port, 'forbidden')
  assert.equal(exitCode, 1)
  assert.match(stderr, /NOPERM.*hpttl/)
  assert.equal((await anneal('ls', 'forbidden')).stdout, '')
})

test(
  'a comparison finds every kind of difference, but ignores the order of members',
  withValkey,
  async (t) => {
    const port = await startValkey(t)
    const send = await openPipeline(t, port)
    const names = ['type', 'value', 'expiry', 'deleted', '', '\xfe']
    await send([
      ...names.map((name) => ['SET', name, 'v', 'EX', '9000']),
      ['SADD', 'set', 'a', 'b']
    ])
    assert.equal((await importFrom(port, 'moved', '--verify')).exitCode, 0)
    await send([
      ['DEL', 'type', 'deleted', 'set'],
      ['SADD', 'type', 'v'],
      ['SADD', 'set', 'b', 'a'],
      ['APPEND', 'value', 'w'],
      ['EXPIRE', 'expiry', '8000'],
      ['SET', 'new', 'v']
    ])
    const { exitCode, stdout } = await importFrom(
      port,
      'moved',
      '--dry-run',
      '--verify',
      '--partial',
      '--json'
    )
    const differing = {
      'another type': 1,
      'another value': 1,
      'another expiry': 1,
      missing: 1,
      'only in Anneal': 1
    }
    assert.deepEqual([exitCode, JSON.parse(stdout).differing], [1, differing])
  }
)

test(
  'a verification finds the keys of a database that is empty at the source',
  withValkey,
  async (t) => {
    const port = await startValkey(t)
    const send = await openPipeline(t, port)
    const importAll = () => anneal('import', `redis://127.0.0.1:${port}`, '--verify', '--json')
    await send([
      ['SELECT', '3'],
      ['SET', 'key', 'v']
    ])
    assert.equal((await importAll()).exitCode, 0)
    await send([['DEL', 'key']])
    const { exitCode, stdout } = await importAll()
    assert.deepEqual([exitCode, JSON.parse(stdout).differing], [1, { 'only in Anneal': 1 }])
  }
)

test('an RDB file gets one error, which says how to go on', async () => {
  for (const magic of ['REDIS0011', 'VALKEY080']) {
    const stdin = `${magic}\xfa\n\n\x00binary\n`
    const { exitCode, stderr } = await run(['import', '--node', cluster.node(1).url], { stdin })
    assert.equal(exitCode, 1)
    assert.match(stderr, /^anneal: cannot read stdin: it is an RDB file.*anneal import redis:.*\n$/)
  }
})
