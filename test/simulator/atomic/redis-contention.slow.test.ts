/** Redis transactions that compete for their keys. All times are virtual. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ByteReader } from '../../../core/bytes.ts'
import { sum } from '../../../core/lists.ts'
import { readToken, readTokens } from '../../../server/atomic/intent-codec.ts'
import { lockOutcomeOf } from '../../../server/atomic/steps.ts'
import { gatewayApiOf } from '../../../server/node/node-api.ts'
import { redisApiOf } from '../../../server/node/redis-api.ts'
import { ownRequest } from '../../../server/process/request-record.ts'
import { listCommand, repliesOf } from '../../../server/redis/commands/command-list.ts'
import { transactionOf } from '../../../server/redis/commands/computations.ts'
import { Databases } from '../../../server/redis/databases.ts'
import { SimCluster } from '../world/sim-cluster.ts'

const range = (length: number) => Array.from({ length }, (_, i) => i)
const sixteen = range(16).map((i) => `key${i}`)
const client = { latestGrant: { name: null, role: 'write', buckets: ['*'], expiresAtMs: 0 } }
const options = { protocol: 2, valueBytesMax: 1e6, replyBytesMax: 1e5, isTransaction: true }
const numberIn = (reply) => Number(/(-?\d+)\r\n$/.exec(reply)[1])

/** Starts three nodes whose links have this delay in each direction, and sets each of the sixteen keys to 0. */
async function start(delayMs: number, settings = []) {
  const latencyMs = { minMs: delayMs, maxMs: delayMs + 1 }
  const sim = new SimCluster({ seed: 1, nodes: 3, partitions: 8, latencyMs, settings })
  assert.ok(await sim.start())
  await sim.time.advance(8000)
  const nodes = range(3).map((i) => sim.nodeAt(i))
  const all = nodes.map(
    (node) => new Databases(redisApiOf(node).buckets, gatewayApiOf(node).environment)
  )
  const requestOn = (i) => ownRequest(nodes[i % 3].clock, 5000, 'default')
  const one = (i, ...words) =>
    all[i % 3].run(client, 0, words[1], listCommand([words], options), requestOn(i))
  /** Resolves with the replies in the order of the keys, or with null if the watched key has changed. */
  const multi = async (i, commands, watched?, more = {}) => {
    const byKey = Map.groupBy(commands, (words) => words[1])
    const parts = [...byKey].map(([key, commands]) => ({ key, commands }))
    const computation = transactionOf(watched ? [watched, ...parts] : parts, {
      ...options,
      ...more
    })
    const { result } = await all[i % 3].compute(client, 0, computation, requestOn(i))
    return repliesOf(result)?.map(String) ?? null
  }
  for (const key of sixteen) await sim.settle(one(0, 'set', key, '0'))
  await sim.time.advance(2000)
  /** Lets each client act without a pause. Resolves with the durations of all their calls. */
  const keepActing = async (clients, ms, act) => {
    const endMs = sim.time.nowMs + ms
    const durations = []
    const run = async (i) => {
      for (let sinceMs = sim.time.nowMs; sinceMs < endMs; sinceMs = sim.time.nowMs) {
        await act(i)
        durations.push(sim.time.nowMs - sinceMs)
      }
    }
    await Promise.all(range(clients).map(run))
    return durations
  }
  /** Returns the list to which each step of a node's transactions is added. */
  const recordSteps = (i, before = async (_step) => {}) => {
    const { commands } = nodes[i].requests
    const run = commands.run.bind(commands)
    const steps = []
    commands.run = async (key, command, request) => {
      steps.push(`${command.change.name.replace('atomic ', '')} ${Buffer.from(key.key)}`)
      await before(steps.at(-1))
      return run(key, command, request)
    }
    return steps
  }
  return { sim, one, multi, keepActing, recordSteps }
}

async function transferBesideWideCommands({ sim, multi, keepActing }) {
  const transfers = keepActing(9, 6000, (i) => {
    const from = sim.random.pick(sixteen)
    const to = sim.random.pick(sixteen.filter((key) => key !== from))
    return multi(i, [
      ['decr', from],
      ['incr', to]
    ])
  })
  const checkTotal = async (i, commands) =>
    assert.equal(sum((await multi(i, commands)).map(numberIn)), 0)
  const moves = sixteen.map((key, i) => [i % 2 === 0 ? 'incr' : 'decr', key])
  const writes = keepActing(3, 6000, (i) => checkTotal(i, moves))
  const reads = keepActing(3, 6000, (i) =>
    checkTotal(
      i,
      sixteen.map((key) => ['get', key])
    )
  )
  return sim.settle(Promise.all([transfers, writes, reads]))
}

test('transfers, and transactions and reads of all sixteen keys, each succeed within one timeout', async () => {
  const durations = await transferBesideWideCommands(await start(10))
  for (const ofKind of durations) assert.ok(Math.max(...ofKind) < 5000, `${ofKind}`)
})

test('they also succeed while the cluster has the feature level of 0.9.0', async () => {
  const durations = await transferBesideWideCommands(await start(10, ['cluster.maxFeatureLevel=4']))
  for (const ofKind of durations) assert.ok(ofKind.length >= 3)
})

test('workers that fill the same keys read nothing, and share their transactions', async () => {
  const { sim, multi, keepActing, recordSteps } = await start(5)
  const steps = recordSteps(0)
  const keys = sixteen.slice(0, 12)
  const setMany = keys.flatMap((key) => [
    ['set', key, 'new'],
    ['expire', key, '300']
  ])
  const inOtherOrder = setMany.slice(6).concat(setMany.slice(0, 6))
  const durations = await sim.settle(
    keepActing(64, 1, (i) => multi(i, i % 2 ? setMany : inOtherOrder))
  )
  assert.deepEqual(
    steps.filter((step) => /^(read|check)/.test(step)),
    []
  )
  assert.ok(Math.max(...durations) < 1500, `${durations}`)
})

test('readers of busy counters succeed, and delay an increment by only a few round trips', async () => {
  const { sim, one, multi, keepActing } = await start(20)
  const increments = keepActing(4, 4000, (i) => one(i, 'incr', sixteen[i]))
  const reads = keepActing(3, 4000, (i) =>
    multi(
      i,
      sixteen.map((key) => ['get', key])
    )
  )
  const [ofWriters, ofReaders] = await sim.settle(Promise.all([increments, reads]))
  assert.ok(Math.max(...ofWriters) < 10 * 40, `${ofWriters}`)
  assert.ok(Math.max(...ofReaders) < 1500, `${ofReaders}`)
})

test('a transaction does not run after its watched key was set and deleted again', async () => {
  const { sim, one, multi, recordSteps } = await start(1)
  const { revision } = await sim.settle(one(0, 'exists', 'missing'))
  recordSteps(0, async (step) => {
    if (step !== 'lock a') return
    await one(1, 'set', 'missing', '1')
    await one(1, 'del', 'missing')
  })
  const watched = { key: 'missing', commands: [], watchedRevision: revision }
  assert.equal(await sim.settle(multi(0, [['set', 'a', '1']], watched)), null)
  assert.deepEqual(
    await sim.settle(
      multi(1, [
        ['exists', 'a'],
        ['exists', 'z']
      ])
    ),
    [':0\r\n', ':0\r\n']
  )
})

test('a transaction of deletes fetches no value, even if a key changes meanwhile', async () => {
  const { sim, one, multi, recordSteps } = await start(1)
  const large = 'x'.repeat(200_000)
  await sim.settle(one(0, 'set', 'a', large))
  const steps = recordSteps(0, async (step) => step === 'lock a' && one(1, 'set', 'b', large))
  const replies = await sim.settle(
    multi(
      0,
      [...'abc'].map((key) => ['del', key])
    )
  )
  assert.deepEqual(replies.map(numberIn), [1, 1, 0])
  assert.deepEqual(
    steps.filter((step) => step.startsWith('read')),
    []
  )
  const left = await sim.settle(
    multi(
      1,
      [...'ab'].map((key) => ['exists', key])
    )
  )
  assert.deepEqual(left.map(numberIn), [0, 0])
})

for (const level of [4, 5]) {
  test(`at level ${level}, no commit names a lock whose value was outdated, which a torn restore would apply`, async () => {
    const { sim, one, multi, recordSteps } = await start(1, [`cluster.maxFeatureLevel=${level}`])
    recordSteps(0, async (step) => step === 'lock a' && one(1, 'set', 'b', '100'))
    const { commands } = sim.nodeAt(0).requests
    const run = commands.run.bind(commands)
    const [locked, committed] = [[], []]
    commands.run = async (key, command, request) => {
      const reply = await run(key, command, request)
      const step = `${command.change.name} ${Buffer.from(key.key)}`
      if (step === 'atomic lock b') locked.push(lockOutcomeOf(reply, 1))
      if (step === 'atomic commit a') {
        const reader = new ByteReader(command.argument)
        readToken(reader)
        committed.push(...readTokens(reader))
      }
      return reply
    }
    const increments = [...'ab'].map((key) => ['incr', key])
    assert.deepEqual((await sim.settle(multi(0, increments))).map(numberIn), [1, 101])
    assert.deepEqual([typeof locked[0], committed.length], ['bigint', 1])
    assert.notEqual(committed[0], locked[0])
    const [stored] = repliesOf((await sim.settle(one(2, 'get', 'b'))).result)
    assert.equal(numberIn(String(stored)), 101)
  })
}

test('the commands after a SET that fails see the earlier value', async () => {
  const { sim, multi } = await start(1)
  for (const failing of [['v', 'ex', '0'], ['v', 'nx'], ['v'.repeat(1e6 + 1)]]) {
    const commands = [
      ['set', 'key0', ...failing],
      ['get', 'key0'],
      ['set', 'key1', '1']
    ]
    assert.equal((await sim.settle(multi(0, commands)))[1], '$1\r\n0\r\n')
  }
})

test('a write that shares a transaction with one that is refused still succeeds, with its own replies', async () => {
  const { sim, multi } = await start(5)
  const fill = (value, more) =>
    multi(
      0,
      [
        ['set', 'a', value],
        ['get', 'a'],
        ['set', 'b', value]
      ],
      undefined,
      more
    )
  const fills = [fill('1'), fill('2'), fill('3', { reachedQuota: 'maxKeys' }), fill('4')]
  const outcomes = await sim.settle(Promise.allSettled(fills))
  assert.deepEqual(
    outcomes.map(({ value, reason }) => reason?.code ?? numberIn(value[1])),
    [1, 2, 'quota_exceeded', 4]
  )
  const replies = await sim.settle(Promise.all([...'567'].map((value) => fill(value))))
  assert.deepEqual(
    replies.map(([, shown]) => numberIn(shown)),
    [5, 6, 7]
  )
  const stored = await sim.settle(
    multi(1, [
      ['get', 'a'],
      ['get', 'b']
    ])
  )
  assert.deepEqual(stored.map(numberIn), [7, 7])
})

test('transactions on keys that overlap in any way end their deadlocks long before a timeout', async () => {
  const { sim, one, multi, keepActing } = await start(2)
  const keys = sixteen.slice(0, 5)
  const some = () => keys.filter((_, i) => i === 4 || sim.random.chance(0.5))
  const durations = await sim.settle(
    keepActing(12, 4000, (i) =>
      i === 0
        ? one(i, 'incr', keys[4])
        : multi(
            i,
            some().map((key) => [i < 4 ? 'get' : 'incr', key])
          )
    )
  )
  assert.ok(Math.max(...durations) < 2500, `${Math.max(...durations)} ms`)
})

test('a wait for the anchor does not shorten a time to live', async () => {
  const { sim, one, multi, recordSteps } = await start(1)
  const aSecondLater = () => new Promise((resume) => sim.time.schedule(resume, 1000))
  recordSteps(0, async (step) => step === 'lock a' && aSecondLater())
  await sim.settle(
    multi(0, [
      ['set', 'a', '1', 'px', '900'],
      ['set', 'b', '1']
    ])
  )
  const [leftMs] = repliesOf((await sim.settle(one(1, 'pttl', 'a'))).result)
  assert.ok(numberIn(String(leftMs)) > 800, String(leftMs))
})

test('snapshots over HTTP succeed beside transfers on all their keys', async () => {
  const { sim, multi, keepActing } = await start(10)
  const transfers = keepActing(9, 5000, (i) => {
    const from = sim.random.pick(sixteen)
    const to = sim.random.pick(sixteen.filter((key) => key !== from))
    return multi(i, [
      ['decr', from],
      ['incr', to]
    ])
  })
  const snapshots = keepActing(3, 5000, async (i) => {
    const views = await sim.nodeAt(i).atomic.read('redis-0', sixteen, {})
    assert.equal(sum(views.map(({ siblings }) => Number(String(siblings[0].value)))), 0)
  })
  const [, durations] = await sim.settle(Promise.all([transfers, snapshots]))
  assert.ok(Math.max(...durations) < 2500, `${durations}`)
})

test('workers that fill overlapping keys all succeed', async () => {
  const { sim, multi, keepActing } = await start(5)
  const fill = (i) => {
    const keys = range(24)
      .map((n) => [sim.random.fraction(), `k${n}`])
      .sort()
      .slice(0, 12)
    return multi(
      i,
      keys.flatMap(([, key]) => [
        ['set', key, '1'],
        ['expire', key, '100']
      ])
    )
  }
  const durations = await sim.settle(keepActing(32, 1, fill))
  assert.ok(Math.max(...durations) < 15_000, `${durations}`)
})
