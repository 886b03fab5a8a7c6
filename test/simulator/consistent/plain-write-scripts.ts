/** Scripts for keys of `siblings` and `lww` buckets. A, B and C are the replicas, and D forwards its writes to A. */
import assert from 'node:assert/strict'
import type { QuorumSpec } from '../../../ring/replication.ts'
import { partitionOf } from '../../../ring/ring-position.ts'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import type { PutRequest, WriteRequest } from '../../../server/data/data-request.ts'
import type { ConflictMode } from '../../../storage/versions/version.ts'
import { listPage } from '../../support/list-page.ts'
import { versionsInUse } from '../checks/disk-inspection.ts'
import type { Script, Stage } from './stage.ts'

const bucket = 'plain'
const everyNode = 'ABCD'
const fourNodes = { members: 4, settings: ['tombstones.graceMs=0', 'readRepair.mode=off'] }

/** Returns the requests on a key that has the same replicas as `k`. */
async function plainKey(stage: Stage, type: ConflictMode = 'siblings') {
  const { sim } = stage.cluster
  const properties = { type, ttlSeconds: null, r: null, w: null }
  await sim.settle(changeBucket(stage.node('A'), bucket, properties))
  await stage.wait(3000)
  let name = ''
  const key = () => stage.node('A').data.checkKey(bucket, name)
  do name += 'k'
  while (partitionOf(key().ringPosition, sim.partitions) !== stage.k.partition)
  const { id } = key()
  const start = (on: string, text: string, rest: Partial<PutRequest> = {}) => {
    const put = {
      value: Buffer.from(text),
      contentType: 'text/plain',
      meta: [],
      sloppy: false,
      ...rest
    }
    return stage.node(on).data.put(bucket, name, put)
  }
  const get = async (on: string, r: QuorumSpec) => {
    const view = await sim.settle(stage.node(on).data.get(bucket, name, { r }))
    return { ...view, context: view.context ?? undefined }
  }
  return {
    id,
    start,
    get,
    put: (...args: Parameters<typeof start>) => sim.settle(start(...args)),
    remove: (on: string, rest: WriteRequest = {}) =>
      sim.settle(stage.node(on).data.delete(bucket, name, { sloppy: false, ...rest })),
    startDelete: (on: string) => stage.node(on).data.delete(bucket, name, {}),
    heldBy: (on: string) => versionsInUse(stage.host(on).disk, id),
    /** Lets another key take this one's place in the node's `RecentDots`. */
    evict(on: string) {
      const [version] = versionsInUse(stage.host(on).disk, id)
      assert.ok(version)
      const ringPosition = Buffer.from(
        key().ringPosition.map((byte, i) => (i === 0 ? ~byte : byte))
      )
      const { dotGenerator } = stage.node(on).store
      dotGenerator.noteOnRow({ ...key(), ringPosition }, version, type)
      assert.equal(dotGenerator.remembers(key()), false)
    },
    async expect(...values: readonly string[]) {
      stage.only(everyNode)
      await stage.wait(1000)
      const { siblings } = await get('B', 'all')
      assert.deepEqual(siblings.map(({ value }) => String(value)).sort(), values)
    }
  }
}

/** A stores a forwarded write and cannot replicate it. The attempts on B and C wait for `release`. */
function delayAttempts(stage: Stage): void {
  stage.hold(
    (from, to, kind) =>
      (from === 'A' && kind === 'replicate') || (kind === 'coordinate' && to !== 'A')
  )
}

/** A stamps a forwarded write. It gets neither the stamped write nor any other copy until `release`. */
function stampOnly(stage: Stage, groups = everyNode): void {
  stage.only(groups)
  stage.hold((_, to, kind) => to === 'A' && (kind === 'replicate' || kind === 'coordinate'))
}

const successors = ['put', 'delete', 'delete without a context'] as const

function replacedBetweenAttempts(type: ConflictMode): Script {
  return {
    ...fourNodes,
    async play(stage) {
      const key = await plainKey(stage, type)
      for (const successor of successors) {
        delayAttempts(stage)
        const writing = key.start('D', 'first', { ttlSeconds: 600 })
        await stage.wait(500)
        const { context, siblings } = await key.get('A', 1)
        assert.equal(String(siblings[0]?.value), 'first')
        if (successor === 'put') await key.put('A', 'second', { context, w: 1 })
        else await key.remove('A', { context: successor === 'delete' ? context : undefined, w: 1 })
        stage.release()
        const reply = await stage.cluster.sim.settle(writing)
        assert.equal(reply.expiresAtMs, siblings[0]?.expiresAtMs)
        await key.expect(...(successor === 'put' ? ['second'] : []))
        await key.remove('A', { w: 'all' })
        // D avoids A for a while.
        await stage.wait(6000)
      }
      delayAttempts(stage)
      const deleting = key.startDelete('D')
      await stage.wait(500)
      await key.put('B', 'later')
      stage.release()
      await stage.cluster.sim.settle(deleting)
      await key.expect('later')
    }
  }
}

export const plainWriteScripts = {
  'a node that is no replica passes each request to one replica, and those of a tick to the same': {
    members: 6,
    async play(stage) {
      const key = await plainKey(stage, 'lww')
      const sent: string[] = []
      stage.hold((from, to, kind) => {
        if (from === 'D' && /^(stamp|coordinate|read|propose)/.test(kind))
          sent.push(`${kind} ${to}`)
        return false
      })
      stage.connect('ABCDEF')
      await key.put('D', 'value')
      assert.equal(String((await key.get('D', 'quorum')).siblings[0]?.value), 'value')
      await stage.run('D', 'put')
      assert.deepEqual(sent.splice(0), ['stamp A', 'coordinate A', 'coordinateRead A', 'propose A'])
      const reads = Array.from({ length: 40 }, (_, i) =>
        stage.node('D').data.get(bucket, `${i}`, {})
      )
      await stage.cluster.sim.settle(Promise.all(reads))
      const forwarded = sent.filter((one) => one.startsWith('coordinateRead'))
      assert.ok(forwarded.length > 3)
      assert.equal(new Set(forwarded).size, 1)
    }
  },

  'a request for a stamp arrives after the write was replaced': {
    ...fourNodes,
    async play(stage) {
      const key = await plainKey(stage)
      stage.hold((_from, to, kind) => to === 'A' && kind === 'stamp')
      const { context } = await key.put('D', 'first', { timeoutMs: 60_000 })
      await key.put('C', 'second', { context })
      await stage.wait(3000)
      stage.release()
      await key.expect('second')
    }
  },

  'a sibling is replaced between two attempts': replacedBetweenAttempts('siblings'),
  'an lww value is replaced between two attempts': replacedBetweenAttempts('lww'),

  'a stamp is stored only by other replicas': {
    ...fourNodes,
    async play(stage) {
      const key = await plainKey(stage)
      let { context } = await key.put('A', 'own')
      stampOnly(stage)
      assert.notEqual((await key.put('D', 'forwarded')).coordinator, stage.id('A'))
      for (let i = 0; i < 3; i++) context = (await key.put('A', 'own', { context })).context
      stage.release()
      await key.expect('forwarded', 'own')
    }
  },

  'a stamp relies on a sibling that only its stamper has': {
    ...fourNodes,
    async play(stage) {
      const key = await plainKey(stage)
      const { context } = await key.put('A', 'acknowledged', { w: 'all' })
      stage.only(everyNode, 'replicate')
      await assert.rejects(key.put('A', 'failed', { context }))
      stampOnly(stage, 'AD BCD')
      void key.start('D', 'blind').catch(() => null)
      await stage.wait(3000)
      assert.equal(String(key.heldBy('B')[0]?.value), 'acknowledged')
    }
  },

  'an attempt arrives after its delete was collected': {
    ...fourNodes,
    async play(stage) {
      const key = await plainKey(stage)
      delayAttempts(stage)
      const writing = key.start('D', 'deleted', { timeoutMs: 300_000 }).catch(() => null)
      await stage.wait(500)
      stage.hold((_from, _to, kind) => kind === 'coordinate')
      await stage.restart('A')
      await stage.repair(everyNode)
      await key.expect('deleted')
      await key.remove('A', { w: 'all' })
      await stage.repair(everyNode)
      assert.deepEqual(key.heldBy('B'), [])
      stage.release()
      await stage.cluster.sim.settle(writing)
      await key.expect()
    }
  },

  'the head of a shortened context is lost with its disk': {
    async play(stage) {
      const key = await plainKey(stage)
      const old = await key.put('A', 'replaced', { w: 'all' })
      const other = await key.put('A', 'other', { w: 'all' })
      await stage.repair(everyNode)
      stage.only('A')
      // A write that supersedes an unseen tombstone beside a sibling gets a shortened context.
      await key.remove('A', { context: other.context, w: 1 })
      await key.put('A', 'sibling', { w: 1 })
      await key.remove('A', { context: other.context, w: 1 })
      const { context } = await key.put('A', 'lost', { context: old.context, w: 1 })
      stage.only(everyNode)
      await stage.restart('A', new Map())
      await stage.repair(everyNode)
      await assert.rejects(key.remove('B', { context }), { code: 'stale' })
      // Every node is within reach, so the client can read the key again and avoid a sibling.
      await assert.rejects(key.put('B', 'blind', { context }), { code: 'stale' })
      await key.remove('B', { context: (await key.get('B', 'all')).context })
      await key.expect()
    }
  },

  'a write that exists only as hints outlasts the proofs of its replicas': {
    ...fourNodes,
    async play(stage) {
      const key = await plainKey(stage)
      await stage.cluster.cut([stage.id('D')], [...'ABC'].map(stage.id))
      await key.put('D', 'hinted', { sloppy: true, w: 1 })
      stage.only(everyNode, 'replicate')
      stage.cluster.sim.network.healAll()
      // If D's report covered the write, the replicas would prove it without having it, and take its hints for a resurrection.
      await stage.repair(everyNode, 'replicate')
      assert.deepEqual(['A', 'B', 'C'].flatMap(key.heldBy), [])
      await stage.repair(everyNode)
      await key.expect('hinted')
    }
  },

  'a hint arrives long after an lww delete': {
    ...fourNodes,
    async play(stage) {
      const key = await plainKey(stage, 'lww')
      await stage.cluster.cut([stage.id('D')], [...'ABC'].map(stage.id))
      await key.put('D', 'deleted', { w: 1, sloppy: true })
      await stage.wait(1000)
      await key.remove('A', { w: 'all' })
      await stage.repair('ABC')
      stage.cluster.sim.network.healAll()
      await stage.repair(everyNode)
      await key.expect()
      assert.deepEqual(key.heldBy('A'), [])
    }
  },

  'a wiped replica and a stale one make a quorum': {
    settings: ['readRepair.mode=off'],
    async play(stage) {
      const key = await plainKey(stage)
      stage.only('AC')
      await key.put('A', 'acknowledged')
      stage.only(everyNode)
      // The second start finds no new evidence of the loss.
      for (const disk of [new Map(), undefined]) {
        await stage.restart('A', disk)
        for (const on of 'AB') {
          assert.equal((await key.get(on, 'quorum')).state, 'found')
          stage.hold((_from, to, kind) => to === 'C' && /^(list|digest)Keys$/.test(kind))
          const how = { limit: 10, r: 'quorum', sloppy: false, timeoutMs: 5000 } as const
          const listing = listPage(stage.node(on), bucket, how)
          await stage.wait(1500)
          stage.release()
          assert.equal((await stage.cluster.sim.settle(listing)).keys.length, 1)
        }
      }
      await stage.repair(everyNode)
      await stage.restart('A')
      assert.equal(stage.node('A').cluster.standing.hadLoss, false)
    }
  },

  'wiped replicas answer before any watermark shows that they are behind': {
    settings: ['readRepair.mode=off'],
    async play(stage) {
      const key = await plainKey(stage)
      await key.put('A', 'acknowledged', { w: 'all' })
      await stage.restart('A', new Map())
      assert.equal((await key.get('A', 'one')).state, 'found')
      await stage.restart('B', new Map())
      for (const on of 'AB') assert.equal((await key.get(on, 'quorum')).state, 'found')
    }
  },

  'a row reverts on its coordinator': {
    async play(stage) {
      const key = await plainKey(stage)
      const { disk } = stage.host('A')
      let { context } = await key.put('A', 'own', { w: 'all' })
      const earlier = disk.peek(key.id)
      await key.put('A', 'forgotten', { w: 'all' })
      disk.corrupt(key.id, 'old', earlier)
      for (let i = 0; i < 2; i++) context = (await key.put('A', 'own', { context })).context
      await key.expect('forgotten', 'own')
    }
  },

  'a row reverts that its coordinator does not remember': {
    ...fourNodes,
    async play(stage) {
      const key = await plainKey(stage)
      const { disk } = stage.host('A')
      for (const on of 'AD') {
        let { context } = await key.put('A', 'own', { w: 'all' })
        const earlier = disk.peek(key.id)
        await key.put('A', 'forgotten', { w: 'all' })
        await stage.repair(everyNode)
        disk.corrupt(key.id, 'old', earlier)
        for (let i = 0; i < 6; i++) {
          if (i % 3 === 0) key.evict('A')
          context = (await key.put(on, 'own', { context, w: 'all' })).context
        }
        await stage.repair(everyNode)
        await key.put(on, 'own', { context })
        await key.expect('forgotten', 'own')
        await key.remove('A', { w: 'all' })
      }
    }
  },

  'a row reverts, and a hint tells it of its last write': {
    ...fourNodes,
    async play(stage) {
      const key = await plainKey(stage)
      const { disk } = stage.host('A')
      const first = await key.put('A', 'first', { w: 'all' })
      const earlier = disk.peek(key.id)
      await key.put('A', 'forgotten', { context: first.context, w: 'all' })
      const last = await key.put('A', 'last', { context: first.context, w: 'all' })
      await stage.cluster.cut([stage.id('D')], [...'ABC'].map(stage.id))
      let { context } = await key.put('D', 'hinted', { context: last.context, sloppy: true, w: 1 })
      disk.corrupt(key.id, 'old', earlier)
      stage.cluster.sim.network.healAll()
      const hasHint = () => key.heldBy('A').some(({ value }) => String(value) === 'hinted')
      await stage.cluster.until('A has received the hint', hasHint)
      for (let i = 0; i < 2; i++) context = (await key.put('A', 'own', { context })).context
      await key.expect('forgotten', 'own')
    }
  },

  'the context of a rarely written key stays short': {
    async play(stage) {
      const key = await plainKey(stage)
      let { context } = await key.put('A', 'own')
      const entriesAfterWrite = async () => {
        key.evict('A')
        stage.node('A').store.dotGenerator.generateLoneDot()
        context = (await key.put('A', 'own', { context, w: 'all' })).context
        return key.heldBy('A')[0]?.causalContext.size
      }
      for (let i = 1; i < 20; i++) assert.equal(await entriesAfterWrite(), Math.min(i, 9))
      await stage.repair(everyNode)
      assert.equal(await entriesAfterWrite(), 1)
      await key.expect('own')
    }
  },

  'unused stamps leave no gaps in the context': {
    ...fourNodes,
    async play(stage) {
      const key = await plainKey(stage)
      let { context } = await key.put('A', 'own')
      for (let i = 0; i < 5; i++) {
        stage.hold((_from, _to, kind) => kind === 'coordinate')
        void key.start('D', 'never stored').catch(() => null)
        await stage.wait(7000)
        context = (await key.put('A', 'own', { context })).context
      }
      assert.ok((key.heldBy('A')[0]?.causalContext.size ?? 0) > 3)
      await stage.repair(everyNode)
      for (let i = 0; i < 2; i++) context = (await key.put('A', 'own', { context })).context
      assert.equal(key.heldBy('A')[0]?.causalContext.size, 1)
    }
  }
} satisfies Record<string, Script>
