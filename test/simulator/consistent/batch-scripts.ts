/** Scripts for the keys that share a batch, a frame or a timer. A coordinates all of them in one tick. */
import assert from 'node:assert/strict'
import { noBytes } from '../../../core/bytes.ts'
import { partitionOf } from '../../../ring/ring-position.ts'
import { changeBucket, dropBucket } from '../../../server/data/change-bucket.ts'
import { failureReasonOf } from '../../../server/quorum/peer-outcome.ts'
import { versionsInUse } from '../checks/disk-inspection.ts'
import type { Script } from './stage.ts'

const names = Array.from({ length: 40 }, (_, i) => `key-${i}`)
const settings = ['readRepair.mode=off']
const putOf = (text: string) => ({ value: Buffer.from(text), contentType: 'text/plain', meta: [] })

/** A asks B for many keys, and B answers none. */
function requestsEnd(fault: 'crash' | 'pause'): Script {
  return {
    async play(stage) {
      const node = stage.node('A')
      const host = stage.cluster.sim.nodes.find(({ id }) => id === stage.id('B')) ?? assert.fail()
      const how = { objectHash: noBytes, fallback: false, reservedBytes: 0, waitMs: 0 }
      const outcomes: string[] = []
      for (const name of names) {
        const { bucket, key } = node.data.checkKey('one', name)
        const read = node.peers.ask(host.id, 'small', { kind: 'read', bucket, key, ...how }, 1000)
        void read.then(({ kind }) => outcomes.push(kind))
      }
      host[fault]()
      await stage.wait(1100)
      assert.deepEqual(
        outcomes,
        names.map(() => 'noResponse')
      )
      if (fault === 'pause') host.resume()
    }
  }
}

export const batchScripts = {
  'the keys of one tick keep their replicas and their buckets': {
    members: 5,
    settings,
    async play(stage) {
      const { sim } = stage.cluster
      const { data, cluster } = stage.node('A')
      const keys = ['one', 'two'].flatMap((bucket) => names.map((name) => ({ bucket, name })))
      const puts = keys.map(({ bucket, name }) =>
        data.put(bucket, name, { ...putOf(`${bucket} ${name}`), w: 'all' })
      )
      await sim.settle(Promise.all(puts))
      for (const { bucket, name } of keys) {
        const key = data.checkKey(bucket, name)
        const replicas = cluster.ring.replicas(partitionOf(key.ringPosition, sim.partitions))
        for (const { id, disk } of sim.nodes) {
          const held = versionsInUse(disk, key.id).map(({ value }) => String(value))
          assert.deepEqual(held, replicas.includes(id) ? [`${bucket} ${name}`] : [])
        }
      }
    }
  },

  'the keys of one tick keep their quorums': {
    settings,
    async play(stage) {
      const { sim } = stage.cluster
      const { data } = stage.node('A')
      const quorumOf = (i: number) => 1 + (i % 3)
      const puts = names.map((name, i) => data.put('one', name, { ...putOf(name), w: quorumOf(i) }))
      const replies = await sim.settle(Promise.all(puts))
      const gets = names.map((name, i) => data.get('one', name, { r: quorumOf(i) }))
      const views = await sim.settle(Promise.all(gets))
      for (const results of [replies, views])
        assert.ok(results.every(({ answered }, i) => answered >= quorumOf(i)))
    }
  },

  'the keys of one tick keep their deadlines': {
    async play(stage) {
      const { data } = stage.node('A')
      const outcomes: string[] = []
      stage.hold((from, _to, kind) => from === 'A' && (kind === 'replicate' || kind === 'read'))
      for (const timeoutMs of [300, 5000]) {
        const requests = {
          put: data.put('one', `in ${timeoutMs}`, { ...putOf('value'), timeoutMs }),
          get: data.get('one', 'other', { timeoutMs })
        }
        for (const [what, request] of Object.entries(requests)) {
          const outcome = request.then(
            () => 'ok',
            ({ code }) => code
          )
          void outcome.then((code) => outcomes.push(`${what} ${timeoutMs} ${code}`))
        }
      }
      await stage.wait(400)
      assert.deepEqual(outcomes.splice(0).sort(), ['get 300 timeout', 'put 300 timeout'])
      stage.release()
      await stage.wait(400)
      assert.deepEqual(outcomes.sort(), ['get 5000 ok', 'put 5000 ok'])
    }
  },

  'forwarded writes with many siblings do not exceed the limits of a frame': {
    members: 6,
    settings,
    async play(stage) {
      const { data } = stage.node('A')
      const meta = Array.from({ length: 32 }, (_, i) => [`name-${10 + i}`, 'text'] as const)
      const siblings = Array.from({ length: 64 }, (_, i) => ({ ...putOf(`sibling ${i}`), meta }))
      const request = { siblings, ifPresent: 'replace', isKnownAbsent: true } as const
      const sets = Array.from({ length: 60 }, (_, i) => data.set('one', `key-${i}`, request))
      const replies = await stage.cluster.sim.settle(Promise.all(sets))
      assert.ok(replies.every(({ written }) => written === siblings.length))
    }
  },

  'no write waits for the size of its bucket': {
    async play(stage) {
      const { sim } = stage.cluster
      const node = stage.node('A')
      await sim.settle(changeBucket(node, 'one', { maxKeys: 100 }))
      stage.hold((from, _to, kind) => from === 'A' && kind === 'countBuckets')
      await sim.time.advance(5000)
      await sim.settle(node.data.put('one', 'key', { ...putOf('value'), timeoutMs: 50 }))
      stage.release()
      assert.equal((await sim.settle(node.data.get('one', 'key', { r: 'all' }))).state, 'found')
    }
  },

  'a replica refuses every key of a batch for a dropped bucket': {
    async play(stage) {
      const { sim } = stage.cluster
      const node = stage.node('A')
      const keys = names.map((name) => node.data.checkKey('one', name))
      await sim.settle(dropBucket(node, 'one'))
      const how = { objectHash: noBytes, fallback: false, reservedBytes: 0, waitMs: 0 }
      const reads = keys.map(({ bucket, key }) =>
        node.peers.ask(stage.id('B'), 'small', { kind: 'read', bucket, key, ...how }, 1000)
      )
      const reasons = (await sim.settle(Promise.all(reads))).map(failureReasonOf)
      assert.deepEqual(new Set(reasons), new Set(['bucket_dropped']))
    }
  },

  'the requests of a batch end when their link is lost': requestsEnd('crash'),
  'the requests of a batch end by their deadline': requestsEnd('pause'),

  'a replica checks each bucket of a batch': {
    async play(stage) {
      const { sim } = stage.cluster
      const node = stage.node('A')
      const keys = ['two', 'one', 'two'].map((bucket) => node.data.checkKey(bucket, 'key'))
      await sim.settle(dropBucket(node, 'one'))
      const how = { objectHash: noBytes, fallback: false, reservedBytes: 0, waitMs: 0 }
      const reads = keys.map(({ bucket, key }) =>
        node.peers.ask(stage.id('B'), 'small', { kind: 'read', bucket, key, ...how }, 1000)
      )
      const kinds = (await sim.settle(Promise.all(reads))).map(({ kind }) => kind)
      assert.deepEqual(kinds, ['readReply', 'failure', 'readReply'])
    }
  }
} satisfies Record<string, Script>
