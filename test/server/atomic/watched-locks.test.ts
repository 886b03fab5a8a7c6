import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { AtomicPart } from '../../../server/atomic/atomic-writes.ts'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import type { WatchEvent } from '../../../server/watch/stream-request.ts'
import { OperatedCluster } from '../membership/operated-cluster.ts'

const put = (text: string) => ({ write: { value: Buffer.from(text), contentType: 'text/plain' } })
const present = { conditions: { ifMatch: '*' } }
const absent = { conditions: { ifNoneMatch: '*' } }

test('a key that is locked and released without a write sends a watcher nothing', async () => {
  const cluster = await OperatedCluster.start({ keys: 0, partitions: 8, receiptWindowMs: 5000 })
  const { sim } = cluster
  const [node, { watches }] = [cluster.node('n1'), cluster.node('n2')]
  await sim.settle(changeBucket(node, 'c', { type: 'consistent' }))
  const write = async (parts: Record<string, AtomicPart>) => {
    const id = Buffer.concat([Buffer.alloc(6), sim.random.bytes(10)])
    id.writeUIntBE(sim.time.clock.now(), 0, 6)
    const request = { idempotencyKey: { id, isFirstAttempt: true } }
    await sim.settle(node.atomic.write('c', new Map(Object.entries(parts)), request))
    await sim.time.advance(500)
  }
  await write({ a: put('old'), b: put('old'), deleted: put('old') })
  await write({ deleted: { write: null } })

  const events: string[] = []
  const send = (event: WatchEvent) => 'key' in event && events.push(`${event.type} ${event.key}`)
  const client = { checkAccess() {}, onGone() {}, begin() {}, send, drained: async () => {} }
  watches.stream({ bucket: 'c', prefix: '', from: 'now', client }).catch(() => {})
  await sim.time.advance(3000)
  const polls = ['b', 'missing'].map(async (key) => {
    const { etag } = await node.data.get('c', key, {})
    const isAwaited = (view: { etag: string }) => view.etag !== etag
    return watches.waitForKey({ bucket: 'c', key, options: {}, waitMs: 9000, isAwaited, client })
  })
  await sim.time.advance(500)
  events.length = 0

  await write({ a: present, b: present, deleted: absent, missing: absent, written: put('new') })
  assert.deepEqual(events.splice(0), ['put written'])
  const aborted = write({ a: put('new'), b: { write: null }, missing: put('new'), z: present })
  await assert.rejects(aborted, { code: 'precondition_failed' })
  // The anchor's receipt is evicted meanwhile.
  await sim.time.advance(30_000)
  assert.deepEqual(events, [])
  for (const poll of polls) assert.equal((await poll).hasTimedOut, true)

  await write({ a: put('new'), b: { write: null } })
  assert.deepEqual(events.sort(), ['delete b', 'put a'])
})
