import assert from 'node:assert/strict'
import { test } from 'node:test'
import { receiptWindowMs } from '../../../core/limits.ts'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import type { CommandIdentity } from '../../../server/paxos/command.ts'
import { ownRequest } from '../../../server/process/request-record.ts'
import { listCommand, repliesOf } from '../../../server/redis/commands/command-list.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'
import type { SimNode } from '../../simulator/world/sim-node.ts'

const secret = 's3cr3t'
const afterWindowMs = receiptWindowMs + 3000
const options = { protocol: 2, valueBytesMax: 1000, isTransaction: true } as const

/** The commands on each key. Every command but the first has a reply that shows the secret, and removes it. */
const histories = {
  deleted: [`SET deleted ${secret}`, 'GETDEL deleted'],
  replaced: [`SET replaced ${secret}`, 'GETSET replaced new'],
  expired: [`SET expired ${secret}`, 'SET expired new GET PX 500'],
  popped: [`SADD popped ${secret}`, 'SPOP popped'],
  transaction: [`SET transaction ${secret}`, 'GET transaction; SET transaction new']
}

async function startCluster(settings: string[] = []): Promise<SimCluster> {
  const cluster = new SimCluster({ seed: 1, nodes: 3, partitions: 8, settings })
  assert.equal(await cluster.start(), true)
  await cluster.settle(changeBucket(cluster.nodeAt(0), 'b', { type: 'consistent' }))
  return cluster
}

/** Runs a transaction of Redis commands on one key through the first node. */
async function redis(cluster: SimCluster, text: string, identity?: CommandIdentity) {
  const node = cluster.nodeAt(0)
  const commands = text.split('; ').map((command) => command.split(' '))
  const key = keyOf(node.cluster.storedBucketOf('b'), Buffer.from(commands[0]?.[1] ?? ''))
  const command = { ...listCommand(commands, options), identity }
  const running = node.requests.commands.run(key, command, ownRequest(node.clock, 5000))
  const { result, revision } = await cluster.settle(running)
  return { reply: String(repliesOf(result)), revision }
}

async function removeSecrets(cluster: SimCluster): Promise<void> {
  for (const text of Object.values(histories).flat()) await redis(cluster, text)
}

function keysWith(text: string, { disk }: SimNode): string[] {
  const rows = disk.rowsOf('o').filter((id) => disk.look(id)?.includes(text))
  return Object.keys(histories).filter((key) => rows.some((id) => id.endsWith(key)))
}

test('a value that a command has returned and removed leaves all disks after the window', async () => {
  const cluster = await startCluster()
  await removeSecrets(cluster)
  const before = await redis(cluster, 'GET replaced')
  await cluster.time.advance(afterWindowMs)
  for (const node of cluster.nodes) assert.deepEqual(keysWith(secret, node), [])
  assert.deepEqual(await redis(cluster, 'GET replaced'), before)
})

test('such a value also leaves the disks while a replica is down, and then leaves that replica', async () => {
  const cluster = await startCluster()
  const [down, ...others] = cluster.nodes
  assert.ok(down)
  await removeSecrets(cluster)
  await cluster.time.advance(1000)
  down.crash()
  await cluster.time.advance(afterWindowMs)
  for (const node of others) assert.deepEqual(keysWith(secret, node), [])
  await cluster.settle(down.start())
  await cluster.time.advance(30_000)
  assert.deepEqual(keysWith(secret, down), [])
})

test('a wrong clock takes no result from a repeat, and a late repeat is refused', async () => {
  for (const wrong of [0, 1, 2]) {
    const cluster = await startCluster()
    const id = Buffer.alloc(16)
    id.writeUIntBE(Math.floor(cluster.nodeAt(0).clock.now()), 0, 6)
    const pop = (isFirstAttempt: boolean) =>
      redis(cluster, 'SPOP popped', { id, fingerprint: 1, isFirstAttempt })
    await redis(cluster, `SADD popped ${secret}`)
    const first = await pop(true)
    cluster.nodes[wrong]?.leapClocks(3_600_000)
    await cluster.time.advance(15_000)
    assert.deepEqual(await pop(false), first)
    await cluster.time.advance(receiptWindowMs)
    await assert.rejects(pop(false), { code: 'idempotency_key_expired' })
  }
})

test('a write that returns no data is not followed by another round', async () => {
  const cluster = await startCluster()
  const put = { value: Buffer.from(secret), contentType: 'text/plain', meta: [] }
  await cluster.settle(cluster.nodeAt(0).data.put('b', 'put', put))
  for (const text of ['SET a 1', 'INCR a', 'DEL a']) await redis(cluster, text)
  const rounds = () =>
    cluster.nodes.map(({ node }) => node?.requests.commands.proposer.counters.rounds)
  const before = rounds()
  await cluster.time.advance(afterWindowMs)
  assert.deepEqual(rounds(), before)
})

test('a tombstone is collected after the window of its receipts and then the grace period', async () => {
  for (const graceMs of [receiptWindowMs / 2, 2 * receiptWindowMs]) {
    const settings = [`tombstones.graceMs=${graceMs}`, 'repair.intervalMs=2000']
    const cluster = await startCluster(settings)
    for (const text of ['SET deleted 1', 'DEL deleted']) await redis(cluster, text)
    const held = () => cluster.nodes.map((node) => keysWith('', node).length)
    await cluster.time.advance(receiptWindowMs + graceMs - 2000)
    assert.deepEqual(held(), [1, 1, 1])
    await cluster.time.advance(15_000)
    assert.deepEqual(held(), [0, 0, 0])
  }
})

test('a command can be repeated although the time of its node is far behind that of the voters', async (t) => {
  const cluster = await startCluster()
  const node = cluster.nodeAt(0)
  const now = node.clock.now.bind(node.clock)
  t.mock.method(node.clock, 'now', () => now() - 2 * receiptWindowMs)
  const key = keyOf(node.cluster.storedBucketOf('b'), Buffer.from('counter'))
  const command = listCommand([['INCR', 'counter']], options)
  const running = node.requests.commands.run(key, command, ownRequest(node.clock, 5000))
  const { result, hasReceipt } = await cluster.settle(running)
  assert.deepEqual([String(repliesOf(result)).includes(':1'), hasReceipt], [true, true])
})
