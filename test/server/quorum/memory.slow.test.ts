import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { AnnealError } from '../../../core/errors.ts'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import type { Node } from '../../../server/node/node.ts'
import { ownRequest } from '../../../server/process/request-record.ts'
import { listCommand, repliesOf } from '../../../server/redis/commands/command-list.ts'
import { Watcher } from '../../simulator/workload/watcher.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'

const kibi = 1024
const valueBytes = 300 * kibi
const limit = 2 * valueBytes
const put = (fill: number) => ({
  value: Buffer.alloc(valueBytes, fill),
  contentType: 'a/b',
  meta: []
})
const times = <T>(length: number, make: (i: number) => T) =>
  Array.from({ length }, (_, i) => make(i))

async function start(nodes: number, more: readonly string[] = []) {
  const limits = [`limits.maxInFlightBytes=${limit}`, `limits.maxValueBytes=${valueBytes}`]
  const cluster = new SimCluster({
    seed: 1,
    nodes,
    settings: [...limits, 'repair.enabled=false', ...more]
  })
  assert.ok(await cluster.start())
  return { cluster, nodes: times(nodes, (i) => cluster.nodeAt(i)) }
}

function poolsOf({ memory }: Node) {
  return [memory.clients, memory.forwarded, memory.rounds, memory.replica]
}

/** Runs the cluster until the work ends. Asserts that memory is reserved, bounded and given back. */
async function settleWithin<T>(
  cluster: SimCluster,
  nodes: Node[],
  bytesMax: number,
  work: Promise<T>
) {
  const pools = nodes.flatMap(poolsOf)
  let peak = 0
  let isOver = false
  void Promise.allSettled([work]).then(() => {
    isOver = true
  })
  const isIdle = await cluster.time.runUntil(() => {
    peak = Math.max(peak, ...pools.map(({ used }) => used))
    return isOver && pools.every(({ used }) => used === 0)
  }, 60_000)
  assert.ok(isIdle, 'all memory is released')
  assert.ok(peak >= valueBytes && peak <= bytesMax, `a pool held ${peak} bytes`)
  return work
}

test('large writes through all nodes at once succeed, even if they are forwarded', async () => {
  const { cluster, nodes } = await start(5)
  const writes = nodes.flatMap(({ data }, n) =>
    times(8, (i) => data.put('b', `${n}-${i}`, { ...put(i), w: 'all' }))
  )
  await settleWithin(cluster, nodes, limit + 2 * valueBytes, Promise.all(writes))
})

test('reads of a key that is larger than the limit succeed through every node', async () => {
  const { cluster, nodes } = await start(4)
  for (let i = 0; i < 3; i++) await cluster.settle(cluster.nodeAt(0).data.put('b', 'k', put(i)))
  const reads = nodes.flatMap(({ data }) => times(6, () => data.get('b', 'k', {})))
  const views = await settleWithin(cluster, nodes, 2 * limit + 3 * valueBytes, Promise.all(reads))
  for (const { siblings } of views) {
    assert.deepEqual(siblings.map(({ value }) => value?.[0]).sort(), [0, 1, 2])
  }
})

test('without memory, large requests are refused as overloaded and small ones are served', async () => {
  const { cluster } = await start(3)
  const { data } = cluster.nodeAt(0)
  await cluster.settle(data.put('b', 'k', put(1)))
  await cluster.time.advance(100)
  exhaust(cluster.nodeAt(0))
  const codeOf = (work: Promise<unknown>) => work.catch(({ code }: AnnealError) => code)
  const large = Promise.all([codeOf(data.get('b', 'k', {})), codeOf(data.put('b', 'new', put(2)))])
  await cluster.settle(data.put('b', 'small', { ...put(0), value: Buffer.from('x') }), 100)
  assert.equal((await cluster.settle(data.get('b', 'small', {}), 100)).state, 'found')
  assert.deepEqual(await cluster.settle(large), ['overloaded', 'overloaded'])
  assert.equal((await cluster.settle(data.get('b', 'new', {}))).state, 'none')
})

test('writes that wait for a frozen third replica give way, and leave hints', async () => {
  const { cluster, nodes } = await start(3, ['cluster.heartbeatMs=10000'])
  const first = cluster.nodeAt(0)
  cluster.nodes[2]?.pause()
  const writes = Promise.all(times(9, (i) => first.data.put('b', `k${i}`, put(i))))
  await settleWithin(cluster, nodes.slice(0, 2), limit + valueBytes, writes)
  await cluster.time.advance(100)
  assert.equal(first.handoff.store.countFor('n3'), 9)
})

test('a read repairs a large value', async () => {
  const { cluster, nodes } = await start(3, ['hints.enabled=false'])
  cluster.nodes[2]?.crash()
  await cluster.time.advance(5000)
  await cluster.settle(cluster.nodeAt(0).data.put('b', 'k', put(7)))
  void cluster.nodes[2]?.start()
  assert.ok(await cluster.untilReady(60_000))
  const read = cluster.nodeAt(0).data.get('b', 'k', { r: 'all' })
  await settleWithin(cluster, nodes.slice(0, 2), limit + valueBytes, read)
  const { data, replica } = cluster.nodeAt(2)
  const inspect = async () => replica.local.inspect(data.checkKey('b', 'k'))
  assert.equal((await cluster.settle(inspect())).state, 'ok')
})

/** Takes all memory of a node's clients, and returns a function that gives it back. */
function exhaust({ memory }: Node): () => void {
  const { limit: bytes } = memory.clients.rules
  const holds = times(2, () => memory.partOf(undefined))
  for (const hold of holds) assert.ok(hold.tryReserve(bytes))
  return () => {
    for (const hold of holds) hold.release()
  }
}

/** Writes the key `k`, and returns the node that is no replica of it. */
async function outsiderOfKey(cluster: SimCluster, nodes: Node[]): Promise<Node> {
  await cluster.settle(cluster.nodeAt(0).data.put('b', 'k', { ...put(1), w: 'all' }))
  const key = cluster.nodeAt(0).data.checkKey('b', 'k')
  const rows = await cluster.settle(
    Promise.all(nodes.map(({ replica }) => replica.local.inspect(key)))
  )
  return nodes[rows.findIndex(({ state }) => state === 'missing')] ?? assert.fail()
}

function countBytesTo(cluster: SimCluster, { id }: Node) {
  const count = { bytes: 0 }
  cluster.network.onReceive = (_from, to, message) => {
    if (to === id) count.bytes += message.length
  }
  return count
}

test('a coordinator that is no replica fetches one of the equal copies', async () => {
  const { cluster, nodes } = await start(4)
  const outsider = await outsiderOfKey(cluster, nodes)
  const received = countBytesTo(cluster, outsider)
  const view = await cluster.settle(outsider.data.get('b', 'k', { r: 'all' }))
  assert.deepEqual([view.answered, view.siblings[0]?.value], [3, put(1).value])
  assert.equal(Math.floor(received.bytes / valueBytes), 1)
})

test('a read goes on after half of its time if the first copy does not arrive', async () => {
  const { cluster, nodes } = await start(4)
  const outsider = await outsiderOfKey(cluster, nodes)
  for (const { memory } of nodes) {
    const holds = times(2, () => memory.replica.hold({ group: outsider.id, address: '' }))
    for (const hold of holds) assert.ok(hold.tryReserve(valueBytes))
    const reading = outsider.data.get('b', 'k', { timeoutMs: 4000 })
    assert.equal((await cluster.settle(reading, 2500)).state, 'found')
    for (const hold of holds) hold.release()
    await cluster.time.advance(100)
  }
})

test('a client that disconnects while it waits for memory gets no copy fetched', async () => {
  const { cluster, nodes } = await start(4)
  const outsider = await outsiderOfKey(cluster, nodes)
  const received = countBytesTo(cluster, outsider)
  const giveBack = exhaust(outsider)
  const caller = { isConnected: true }
  const refused = assert.rejects(outsider.data.get('b', 'k', { caller }), { code: 'overloaded' })
  await cluster.time.advance(100)
  caller.isConnected = false
  giveBack()
  await cluster.settle(refused)
  assert.ok(received.bytes < valueBytes)
})

test('the default timeout grows with the size of a value, and a chosen one does not', async () => {
  const settings = ['replication.n=1', 'limits.maxValueBytes=8MiB', 'storage.memory=256MiB']
  const cluster = new SimCluster({ seed: 1, nodes: 1, settings })
  assert.ok(await cluster.start())
  const { data } = cluster.nodeAt(0)
  const large = { ...put(0), value: Buffer.alloc(8 * kibi * kibi) }
  await cluster.settle(data.put('b', 'k', large))
  await cluster.time.advance(100)
  const giveBack = exhaust(cluster.nodeAt(0))
  const refused = assert.rejects(data.get('b', 'k', { timeoutMs: 5000 }), { code: 'overloaded' })
  const patient = Promise.all([data.get('b', 'k', {}), data.put('b', 'new', large)])
  await cluster.time.advance(8000)
  giveBack()
  await cluster.settle(Promise.all([refused, patient]))
})

test('a small write counts the large siblings that are not on the disk yet', async () => {
  const { cluster } = await start(1, ['replication.n=1'])
  const { data, memory } = cluster.nodeAt(0)
  const small = { ...put(0), value: Buffer.from('x') }
  await cluster.settle(data.put('b', 'k', small))
  const writes = Promise.all([data.put('b', 'k', put(1)), data.put('b', 'k', small)])
  assert.ok(await cluster.time.runUntil(() => memory.clients.used >= 2 * valueBytes, 1000))
  await cluster.settle(writes)
})

test('rounds wait for room for the values that small commands create or load', async () => {
  const { cluster, nodes } = await start(3)
  const node = cluster.nodeAt(0)
  await cluster.settle(changeBucket(node, 'c', { type: 'consistent' }))
  const options = { protocol: 2, valueBytesMax: valueBytes, isTransaction: false } as const
  const runOnAll = async (...words: string[]) => {
    const command = listCommand([words], options)
    const replies = times(30, (i) =>
      node.requests.commands.run(
        node.data.checkKey('c', `k${i}`),
        command,
        ownRequest(node.clock, 8000)
      )
    )
    const all = await settleWithin(cluster, nodes, limit + 2 * valueBytes, Promise.all(replies))
    return new Set(all.map(({ result }) => String(repliesOf(result))))
  }
  const lengths = new Set([`:${valueBytes}\r\n`])
  assert.deepEqual(await runOnAll('SETRANGE', 'k', String(valueBytes - 1), 'x'), lengths)
  assert.deepEqual(await runOnAll('STRLEN', 'k'), lengths)
})

test('streams count the values that they have read, and all of them get their events', async () => {
  const { cluster } = await start(3)
  const node = cluster.nodeAt(0)
  const used: number[] = []
  const watchers = times(20, (i) => new Watcher(`b${i}`))
  for (const i of watchers.keys()) await cluster.settle(node.data.put(`b${i}`, 'k', put(i)))
  for (const watcher of watchers) {
    watcher.onEvent = ({ type }) => type === 'put' && used.push(node.memory.clients.used)
    watcher.connect(node)
  }
  assert.ok(await cluster.time.runUntil(() => watchers.every(({ isSynced }) => isSynced), 60_000))
  assert.equal(used.length, watchers.length)
  assert.ok(Math.min(...used) >= valueBytes && Math.max(...used) <= 4 * limit, String(used))
})
