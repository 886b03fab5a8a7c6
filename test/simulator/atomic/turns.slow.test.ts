/** Who waits for a lock, and for how long. All times are virtual. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { AnnealError } from '../../../core/errors.ts'
import { sumOf } from '../../../core/lists.ts'
import type { AtomicPart } from '../../../server/atomic/atomic-writes.ts'
import type { KeyView } from '../../../server/data/data-request.ts'
import type { Node } from '../../../server/node/node.ts'
import { consistentBucket, createBucket, knowsBucket } from '../consistent/command-history.ts'
import { illnesses } from '../faults/illnesses.ts'
import { SimCluster, type SimClusterOptions } from '../world/sim-cluster.ts'
import type { SimNode } from '../world/sim-node.ts'
import { AtomicClients } from './atomic-clients.ts'
import { AtomicHistory } from './atomic-history.ts'

const range = (length: number) => Array.from({ length }, (_, i) => i)
const put = (value: unknown, ttlSeconds?: number) => ({
  write: { value: Buffer.from(String(value)), contentType: 'text/plain', ttlSeconds }
})
const roundTripOf = (ms: number) => ({ latencyMs: { minMs: ms / 2, maxMs: ms / 2 + 1 } })
const get = (node: Node, key: string) => node.data.get(consistentBucket, key, {})
const balanceOf = (view?: KeyView) => Number(String(view?.siblings[0]?.value))

/** Resolves with `ok`, or with the code of the error. */
function write(node: Node, parts: Record<string, AtomicPart>, timeoutMs = 5000): Promise<string> {
  return node.atomic.write(consistentBucket, new Map(Object.entries(parts)), { timeoutMs }).then(
    () => 'ok',
    (thrown) => AnnealError.from(thrown).code
  )
}

/** Starts three nodes, and gives the partitions of these keys their proposers. */
async function start(keys: readonly string[], options: Partial<SimClusterOptions> = {}) {
  const sim = new SimCluster({ seed: 1, nodes: 3, partitions: 8, ...options })
  assert.ok(await sim.start())
  createBucket(sim.nodeAt(0))
  await sim.time.runUntil(() => range(3).every((i) => knowsBucket(sim.nodeAt(i))), 10_000)
  await sim.time.advance(8000)
  await sim.settle(Promise.all(keys.map((key) => get(sim.nodeAt(0), key))))
  return sim
}

/** Lets each client act without a pause for a while. Resolves with the answers that each has got. */
function keepActing<T>(
  sim: SimCluster,
  clients: number,
  ms: number,
  act: (node: Node, client: number) => Promise<T>
): Promise<T[][]> {
  const endMs = sim.time.nowMs + ms
  const run = async (client: number) => {
    const answers: T[] = []
    while (sim.time.nowMs < endMs) answers.push(await act(sim.nodeAt(client % 3), client))
    return answers
  }
  return Promise.all(range(clients).map(run))
}

/** Lets the node take its locks, and never send a commit. */
function holdCommits({ requests: { commands } }: Node): void {
  const run = commands.run.bind(commands)
  commands.run = (key, command, request) =>
    command.change.name === 'atomic commit' ? new Promise(() => {}) : run(key, command, request)
}

test('at a round trip of 300 ms, transactions commit beside a reader', async () => {
  const sim = await start(['a', 'b'], roundTripOf(300))
  const reads = keepActing(sim, 3, 20_000, (node) => Promise.all([get(node, 'a'), get(node, 'b')]))
  for (const i of range(3)) {
    assert.equal(await sim.settle(write(sim.nodeAt(i), { a: put(i), b: put(i) })), 'ok')
    assert.equal(sim.nodeAt(i).atomic.counters.conflicts, 0)
    await sim.time.advance(3000)
  }
  await sim.settle(reads)
})

const fates: Record<string, (sim: SimCluster, host: SimNode) => void> = {
  'is killed': (_, host) => host.crash(),
  'is frozen': (_, host) => host.pause(),
  'is cut off': ({ network, nodes }, host) => {
    for (const { id } of nodes) if (id !== host.id) network.cut(id, host.id)
  },
  'starts again': (_, host) => {
    host.crash()
    void host.start()
  }
}

for (const [fate, strike] of Object.entries(fates)) {
  test(`a coordinator that ${fate} holds its keys for only about a second`, async () => {
    const keys = [...'abcdef']
    const sim = await start(keys)
    const [host] = sim.nodes
    assert.ok(host)
    holdCommits(sim.nodeAt(0))
    void write(sim.nodeAt(0), Object.fromEntries(keys.map((key) => [key, put(1)])))
    await sim.time.advance(50)
    strike(sim, host)
    const views = await sim.settle(Promise.all(keys.map((key) => get(sim.nodeAt(1), key))), 1500)
    for (const { siblings } of views) assert.deepEqual(siblings, [])
  })
}

test('a call that times out frees its anchor', async () => {
  const sim = await start(['a', 'b'], roundTripOf(40))
  const history = new AtomicHistory(sim, ['a', 'b'])
  const answers = new Set<string>()
  for (let timeoutMs = 10; timeoutMs < 400; timeoutMs += 15) {
    for (const i of range(3)) {
      answers.add(await sim.settle(write(sim.nodeAt(i), { a: put(i), b: put(i) }, timeoutMs)))
      await sim.time.advance(700)
      assert.equal(history.lockedKey(), null, `after a timeout of ${timeoutMs} ms on node ${i}`)
    }
  }
  assert.ok(answers.has('timeout') && answers.has('ok'))
})

test('a slow node leaves its calls to another, which commits them', async () => {
  const sim = await start(['a', 'b'])
  const [host] = sim.nodes
  assert.ok(host)
  const [slow, healthy] = [sim.nodeAt(0), sim.nodeAt(1)]
  illnesses['has a slow link'].begin(sim, host)
  await sim.settle(
    keepActing(sim, 3, 5000, (node) =>
      get(node, 'a')
        .then(() => node.data.get('plain', 'k', {}))
        .then(() => sim.time.nowMs)
    )
  )
  assert.equal(healthy.health.stateOf(slow.id), 'slow')
  await sim.settle(get(healthy, 'b'))
  const waits = keepActing(sim, 1, 1500, async () => {
    const startMs = sim.time.nowMs
    await Promise.all([get(healthy, 'a'), get(healthy, 'b')])
    return sim.time.nowMs - startMs
  })
  for (const i of range(3))
    assert.equal(await sim.settle(write(slow, { a: put(i), b: put(i) })), 'ok')
  const absent = { conditions: { ifNoneMatch: '*' } }
  assert.equal(await sim.settle(write(slow, { a: put(9), b: absent })), 'precondition_failed')
  const commits = range(3).map((i) => sim.nodeAt(i).atomic.counters.commits)
  assert.deepEqual([commits[0], sumOf(commits, (one) => one)], [0, 3])
  const longestMs = Math.max(...(await sim.settle(waits)).flat())
  assert.ok(longestMs < 100, `a read has taken ${longestMs} ms`)
  assert.equal(balanceOf(await sim.settle(get(healthy, 'a'))), 2)
})

for (const [order, prefixes] of Object.entries({ before: 'a', after: 'z', around: 'azzzzzzz' })) {
  test(`sixteen calls whose keys sort ${order} a checked key all get their turn`, async () => {
    const sim = await start(['m'], roundTripOf(10))
    const answers = await sim.settle(
      keepActing(sim, 16, 2500, (node, i) =>
        write(node, {
          m: { conditions: { ifNoneMatch: '*' } },
          [`${prefixes[i % prefixes.length]}${i}`]: put(i)
        })
      )
    )
    assert.deepEqual([...new Set(answers.flat())], ['ok'])
    const commits = answers.map(({ length }) => length)
    assert.ok(Math.min(...commits) >= Math.max(...commits) / 4, `commits: ${commits}`)
  })
}

test('a busy key goes on committing when more calls come than it can serve', async () => {
  const sim = await start(['m'], roundTripOf(20))
  const commitsOf = async (clients: number) => {
    const act = (node: Node, i: number) =>
      write(node, { m: put(i), [`${'az'[i % 2]}${i}`]: put(i) }, 1000)
    const answers = await sim.settle(keepActing(sim, clients, 5000, act))
    await sim.time.advance(2000)
    return answers.flat().filter((answer) => answer === 'ok').length
  }
  const [usual, overloaded] = [await commitsOf(3), await commitsOf(60)]
  assert.ok(overloaded >= usual / 2, `${overloaded} commits under overload, and ${usual} without`)
})

test('snapshots of 10 among 20 accounts have the right total beside 16 clients that transfer', async () => {
  const groups = ['a', 'b'].map((group) => range(10).map((i) => `${i}${group}`))
  const sim = await start(groups.flat(), roundTripOf(10))
  for (const group of groups)
    await sim.settle(write(sim.nodeAt(0), Object.fromEntries(group.map((key) => [key, put(100)]))))
  const transfers = keepActing(sim, 16, 3000, async (node) => {
    const group = sim.random.pick(groups)
    const from = sim.random.pick(group)
    const to = sim.random.pick(group.filter((key) => key !== from))
    const change = async (key: string, by: number) => {
      const view = await get(node, key)
      return [key, { conditions: { ifMatch: view.etag }, ...put(balanceOf(view) + by) }] as const
    }
    return write(node, Object.fromEntries(await Promise.all([change(from, -1), change(to, 1)])))
  })
  const totals = keepActing(sim, 2, 3000, async (node, i) =>
    sumOf(await node.atomic.read(consistentBucket, groups[i] ?? [], {}), balanceOf)
  )
  assert.deepEqual([...new Set((await sim.settle(totals)).flat())], [1000])
  const answers = (await sim.settle(transfers)).flat()
  assert.deepEqual([...new Set(answers)].sort(), ['ok', 'precondition_failed'])
})

test('the keys of one call that have the same TTL expire together', async () => {
  const keys = [...'bcdefg']
  const sim = await start(keys, { ...roundTripOf(20), clockOffsetMsMax: 100 })
  const parts = Object.fromEntries(keys.map((key) => [key, put(1, 60)]))
  for (const anchor of [put(1, 60), put(1, 5), put(1), { write: null }]) {
    assert.equal(await sim.settle(write(sim.nodeAt(1), { a: anchor, ...parts })), 'ok')
    const alike = anchor.write?.ttlSeconds === 60 ? ['a', ...keys] : keys
    const views = await sim.settle(sim.nodeAt(2).atomic.read(consistentBucket, alike, {}))
    const [expiresAtMs = 0, ...others] = new Set(
      views.map(({ siblings }) => siblings[0]?.expiresAtMs)
    )
    assert.deepEqual(others, [])
    assert.ok(Math.abs(expiresAtMs - sim.time.clock.now() - 60_000) < 1000)
  }
})

test('busy keys stay serializable while nodes are sick', async () => {
  const sim = await start([], roundTripOf(6))
  const violations: string[] = []
  const clients = new AtomicClients({
    cluster: sim,
    callsPerMinute: 400,
    nodes: () =>
      sim.nodes.flatMap(({ node, isPaused }) => (node?.lifecycle.isReady && !isPaused ? node : [])),
    violation: (_, detail) => violations.push(detail)
  })
  clients.start()
  for (const name of ['is frozen', 'has a slow link', 'has crashed', 'cannot send'] as const) {
    const cure = illnesses[name].begin(sim, sim.random.pick(sim.nodes))
    await sim.time.advance(4000)
    cure()
    await sim.time.advance(3000)
  }
  clients.stop()
  await clients.checkEnd()
  assert.deepEqual(violations, [])
  assert.ok(sumOf(range(3), (i) => sim.nodeAt(i).atomic.counters.commits) > 10)
})
