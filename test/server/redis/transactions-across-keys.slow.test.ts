import assert from 'node:assert/strict'
import { after, before, type TestContext, test } from 'node:test'
import { atomicKeysMax, mebi } from '../../../core/limits.ts'
import { run } from '../../cli/fake-terminal.ts'
import { ClusterProcess } from '../../processes/harness/cluster-process.ts'
import { redisClient } from './redis-client.ts'

let cluster: ClusterProcess
before(async () => {
  cluster = await ClusterProcess.start({ servesRedis: true })
})
after(() => cluster.stop())

const range = (length: number) => Array.from({ length }, (_, i) => i)
const client = (t: TestContext, node: number) => redisClient(t, cluster.node(node))
const multi = (...commands: string[]) => ['MULTI', ...commands, 'EXEC']
const pairs = (name: string, count: number) => range(count).map((i) => `${name}${i} ${i}`)

async function startOne(t: TestContext, ...set: string[]) {
  const own = await ClusterProcess.start({ nodes: 1, servesRedis: true, set })
  t.after(() => own.stop())
  return { node: own.node(1), send: await redisClient(t, own.node(1)) }
}

test('transfers from all nodes succeed beside a busy key, and no reader sees half of one', async (t) => {
  let isDone = false
  let hits = 0
  const repeat = async (
    node: number,
    step: (send: Awaited<ReturnType<typeof client>>) => unknown
  ) => {
    const send = await client(t, node)
    while (!isDone) await step(send)
  }
  const isZero = (reply = '') => {
    const [, ada, bob] = /^\*2 (\S+) (\S+)$/.exec(reply) ?? assert.fail(reply)
    assert.equal(Number(ada) + Number(bob), 0, reply)
  }
  await (await client(t, 1))('MSET ada 0 bob 0')
  const beside = Promise.all([
    repeat(1, async (send) => isZero((await send('MGET ada bob'))[0])),
    repeat(2, async (send) => isZero((await send(...multi('GET ada', 'GET bob'))).at(-1))),
    repeat(3, async (send) => {
      assert.match((await send('INCR hits')).join(), /^:/)
      hits++
    })
  ])
  const transfers = range(6).map(async (i) => {
    const send = await client(t, 1 + (i % 3))
    for (const _ of range(8)) {
      const replies = await send(...multi('DECR ada', 'INCR bob', 'INCR hits'))
      assert.match(replies.at(-1) ?? '', /^\*3 :-(\d+) :\1 :\d+$/)
    }
  })
  await Promise.race([beside, Promise.all(transfers)]).finally(() => {
    isDone = true
  })
  await beside
  assert.deepEqual(await (await client(t, 2))('MGET ada bob hits'), [`*3 -48 48 ${hits + 48}`])
})

test('a pipeline keeps its order on the keys of commands with several keys', async (t) => {
  const send = await client(t, 1)
  const commands = range(20).flatMap((i) => [
    `MSET p ${i} q ${i}`,
    'INCR q',
    'MGET q p q',
    `SET r ${i}`,
    ...multi('INCR p', 'GET r')
  ])
  const expected = range(20).flatMap((i) => [
    ...['+OK', `:${i + 1}`, `*3 ${i + 1} ${i} ${i + 1}`, '+OK'],
    ...['+OK', '+QUEUED', '+QUEUED', `*2 :${i + 1} ${i}`]
  ])
  assert.deepEqual(await send(...commands), expected)
})

test('a rename and a transaction keep a value of the largest size, its metadata and its expiry', async (t) => {
  const send = await client(t, 2)
  await send('SET warm 1')
  const url = (key: string) => `${cluster.node(1).url}/kv/redis-0/${key}`
  const body = 'v'.repeat(mebi - 1)
  const headers = { 'content-type': 'text/csv', 'x-meta-owner': 'ada' }
  for (const key of ['old', 'new'])
    assert.ok((await fetch(`${url(key)}?ttl=3600`, { method: 'PUT', body, headers })).ok)
  const [expiry] = await send('PEXPIRETIME old')
  assert.deepEqual(await send('RENAME old new', 'EXISTS old'), ['+OK', ':0'])
  assert.equal((await send(...multi('APPEND new w', 'SET old 1'))).at(-1), `*2 :${mebi} +OK`)
  assert.deepEqual(await send('PEXPIRETIME new'), [expiry])
  const stored = await fetch(url('new'))
  assert.ok((await stored.text()) === `${body}w`)
  for (const [name, value] of Object.entries(headers)) assert.equal(stored.headers.get(name), value)
  assert.ok((await send('MGET new old'))[0] === `*2 ${body}w 1`)
  await send('MSET new 2 old 2')
  assert.equal((await fetch(url('new'))).headers.get('x-meta-owner'), null, 'SET replaces it all')
})

test('after WATCH, a transaction on other keys runs only if the watched key is unchanged', async (t) => {
  const [send, other] = [await client(t, 1), await client(t, 2)]
  await send('MSET guard 1 x 0 y 0', 'WATCH guard')
  await other('INCR guard')
  assert.equal((await send(...multi('INCR x', 'INCR y'))).at(-1), '*-1')
  assert.equal((await send('WATCH guard', ...multi('INCR x', 'INCR y'))).at(-1), '*2 :1 :1')
})

test('a transaction does not run after its missing watched key was set and flushed', async (t) => {
  const [send, other] = [await client(t, 1), await client(t, 2)]
  await Promise.all([send('SELECT 5'), other('SELECT 5')])
  assert.equal((await send('WATCH f', ...multi('SET g 1'))).at(-1), '*1 +OK')
  for (const commands of [['SET f 2'], ['SET g 2']]) {
    await other('FLUSHDB')
    await send('GET f', 'WATCH f')
    await other('SET f 1', 'FLUSHDB')
    assert.equal((await send(...multi(...commands))).at(-1), '*-1')
  }
})

test('reads of one connection that share a key have their own replies, and never go back', async (t) => {
  const [send, other] = [await client(t, 1), await client(t, 2)]
  const users = range(70)
  await send('SET common 0', 'HSET wrong a b', ...users.map((i) => `SET user${i} ${i}`))
  const reads = users.flatMap((i) => [`MGET common user${i} wrong`, 'GET common'])
  const check = async () => {
    const replies = await send(...reads)
    const shown = replies.map((reply) => Number(reply.replace('*3 ', '').split(' ')[0]))
    assert.deepEqual(
      shown,
      shown.toSorted((a, b) => a - b)
    )
    for (const i of users) assert.match(replies[2 * i], new RegExp(`^\\*3 \\d+ ${i} \\S+$`))
  }
  const rounds = async () => {
    const texts = cluster.urls.map(async (url) => (await fetch(`${url}/metrics`)).text())
    const counts = (await Promise.all(texts)).map((text) =>
      /^anneal_consistent_rounds_total (\d+)/m.exec(text)
    )
    return counts.reduce((sum, match) => sum + Number(match[1]), 0)
  }
  const before = await rounds()
  await check()
  const used = (await rounds()) - before
  assert.ok(used < 3 * users.length, `one after the other, they take seven rounds each: ${used}`)
  let isDone = false
  const writing = (async () => {
    while (!isDone) await other('INCR common')
  })()
  await check().finally(() => {
    isDone = true
  })
  await writing
})

test('a DEL of two keys leaves both or neither beside an MSET', async (t) => {
  const [send, other] = [await client(t, 1), await client(t, 2)]
  for (const _ of range(20)) {
    const [, [deleted]] = await Promise.all([send('MSET s 1 u 1'), other('DEL s u s')])
    assert.match(`${deleted} ${await send('EXISTS s u')}`, /^:[02] :[02]$/)
  }
})

test('a transaction that only deletes may have any number of keys, unless one is watched', async (t) => {
  const send = await client(t, 1)
  const keys = range(atomicKeysMax + 1).map((i) => `page${i}`)
  const deletes = multi(...keys.map((key) => `UNLINK ${key}`))
  await send(...keys.map((key) => `SET ${key} 1`))
  assert.match((await send('WATCH page0', ...deletes)).at(-1), /^-ERR .*would not be atomic/)
  assert.equal((await send(...deletes)).at(-1), `*${keys.length}${' :1'.repeat(keys.length)}`)
})

test('what cannot be atomic is refused by default, and changes nothing', async (t) => {
  const send = await client(t, 1)
  const tooMany = pairs('k', atomicKeysMax + 1)
  for (const commands of [
    [`MSET ${tooMany.join(' ')}`],
    multi(...tooMany.map((pair) => `SET ${pair}`)),
    multi('SET k0 1', `MSET ${tooMany.join(' ')}`),
    multi('SET k0 1', 'SELECT 1', 'SET k1 1')
  ])
    assert.match((await send(...commands)).at(-1) ?? '', /^-ERR .*redis\.multiAcrossKeys to allow/)
  assert.deepEqual(await send('EXISTS k0 k1', 'GET warm'), [':0', '1'])
  assert.deepEqual(await send(`MSET ${pairs('k', atomicKeysMax).join(' ')}`), ['+OK'])
})

test('a setting runs it as a batch, which is counted and reported', async (t) => {
  const { node, send } = await startOne(t, 'redis.multiAcrossKeys=allow')
  await send('MSET a 1 b 1', ...multi('DECR a', 'INCR b'))
  assert.deepEqual(await send(`MSET ${pairs('k', atomicKeysMax + 1).join(' ')}`), ['+OK'])
  assert.equal((await send(...multi('INCR b', 'SELECT 1', 'INCR b'))).at(-1), '*3 :3 +OK :1')
  const metrics = await (await fetch(`${node.url}/metrics`)).text()
  assert.match(metrics, /^anneal_redis_transactions_across_keys_total 2$/m)
  await node.until('reports them', async () => {
    const { stdout } = await run(['doctor', '--node', node.url])
    return /^note +transactions +n1 has run 2 Redis transactions/m.test(stdout)
  })
})
