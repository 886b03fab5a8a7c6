/** The errors of one node's disk do not reach the clients of the other nodes. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { noBytes } from '../../../core/bytes.ts'
import { messageOf } from '../../../core/errors.ts'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import type { Node } from '../../../server/node/node.ts'
import { ownRequest } from '../../../server/process/request-record.ts'
import { parseOperations } from '../../../storage/documents/patch.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'
import type { SimNode } from '../../simulator/world/sim-node.ts'
import { listPage } from '../../support/list-page.ts'

const value = { value: Buffer.from('v'), contentType: 'text/plain', meta: [] }
const operations = parseOperations([{ op: 'increment', path: '/n' }])
const part = { write: value }

const calls: Record<string, (node: Node, key: string) => Promise<unknown>> = {
  increment: ({ data }, key) => data.increment('consistent', `count-${key}`, { by: 1n }),
  'consistent put': ({ data }, key) => data.put('consistent', key, value),
  'consistent get': ({ data }, key) => data.get('consistent', key, {}),
  'atomic write': ({ atomic }, key) =>
    atomic.write('consistent', new Map([`a-${key}`, `b-${key}`].map((one) => [one, part])), {}),
  'consistent listing': (node, prefix) =>
    listPage(node, 'consistent', { prefix, limit: 5, sloppy: false }),
  put: ({ data }, key) => data.put('lww', key, value),
  delete: ({ data }, key) => data.delete('siblings', key, {}),
  'put of a sibling': ({ data }, key) => data.put('siblings', key, value),
  get: ({ data }, key) => data.get('lww', key, {}),
  listing: (node, prefix) => listPage(node, 'lww', { prefix, limit: 5, sloppy: false }),
  patch: ({ data }, key) => data.patch('crdt', key, { operations })
}

async function startCluster() {
  const cluster = new SimCluster({ seed: 1, nodes: 4, partitions: 8, readMsMax: 1 })
  assert.ok(await cluster.start())
  for (const type of ['consistent', 'lww', 'crdt'] as const)
    await cluster.settle(changeBucket(cluster.nodeAt(0), type, { type }))
  await cluster.time.advance(3000)
  const sick = cluster.nodes[3] ?? assert.fail()
  sick.drainMs = 1000
  return { cluster, sick }
}

/** Makes every call through the three healthy nodes while the fault strikes. None may fail, and no increment may count twice. */
async function assertServes(cluster: SimCluster, fault: () => void): Promise<void> {
  const failures: string[] = []
  const running: Promise<unknown>[] = []
  const keys = Array.from({ length: 12 }, (_, i) => `k${i}`)
  for (const [turn, key] of [...keys, ...keys, ...keys].entries()) {
    if (turn === 8) await cluster.time.advance(500)
    if (turn === 20) fault()
    for (const [name, call] of Object.entries(calls)) {
      const note = (thrown: unknown) => failures.push(`${name}: ${messageOf(thrown)}`)
      running.push(call(cluster.nodeAt(turn % 3), key).catch(note))
    }
    await cluster.time.advance(turn < 30 ? 1 : 20)
  }
  await cluster.settle(Promise.all(running))
  assert.deepEqual(failures, [])
  for (const key of keys) {
    const total = cluster.nodeAt(0).data.increment('consistent', `count-${key}`, { by: 1n })
    assert.equal((await cluster.settle(total)).value, 4n)
  }
}

/** Makes a write fail on the sick node. */
async function failWrite(sick: SimNode): Promise<void> {
  sick.disk.failNextBatch()
  const { data } = sick.node ?? assert.fail()
  await Promise.allSettled([...'abcdefgh'].map((key) => data.put('lww', key, value)))
}

test('a command whose proposer loses its disk during the round goes to the next replica', async () => {
  const { cluster, sick } = await startCluster()
  const changeOn = (host?: SimNode) => ({
    name: 'sickening',
    isReadOnly: false,
    async apply() {
      if (host === sick) await failWrite(sick)
      return { next: { bytes: value.value, contentType: '', meta: [], expiresAtMs: 0 } }
    }
  })
  for (const host of cluster.nodes) host.node?.requests.commands.register([changeOn(host)])
  const { requests, data, clock } = cluster.nodeAt(0)
  const command = { change: changeOn(), argument: noBytes }
  for (let i = 0; sick.failures.length === 0; i++) {
    const key = data.checkKey('consistent', `k${i}`)
    await cluster.settle(requests.commands.run(key, command, ownRequest(clock, 500)))
  }
})

test('no call through another node fails if a disk fails amid their writes', async () => {
  const { cluster, sick } = await startCluster()
  await assertServes(cluster, () => sick.disk.failNextBatch())
})

test('no call through another node fails if a disk cannot read', async () => {
  const { cluster, sick } = await startCluster()
  await assertServes(cluster, () => {
    sick.disk.failsReads = true
  })
})

test('a replica whose disk has failed gets a fallback, and is not called full', async () => {
  const { cluster, sick } = await startCluster()
  const { data } = cluster.nodeAt(0)
  await cluster.settle(failWrite(sick))
  await cluster.time.advance(200)
  assert.deepEqual([sick.failures.length, sick.state], [1, 'up'])
  const puts = [...'abcdefgh'].map((key) => data.put('lww', key, { ...value, w: 'all' }))
  await cluster.settle(Promise.all(puts))
})
