import assert from 'node:assert/strict'
import { AnnealError } from '../../../core/errors.ts'
import { changeBucket, dropBucket, flushBuckets } from '../../../server/data/change-bucket.ts'
import type { PutRequest } from '../../../server/data/data-request.ts'
import type { Script, Stage } from './stage.ts'

const value = { value: Buffer.from('v'), contentType: 'text/plain', meta: [], sloppy: false }
const ifAbsent = { conditions: { ifNoneMatch: '*' } }
/** A transition changes the record to announce, to fence, to propose and to decide. */
const steps = [1, 2, 3, 4]

/** Resolves with `ok` or the error's code. */
function outcomeOf(call: Promise<unknown>): Promise<string> {
  return call.then(
    () => 'ok',
    (thrown: unknown) => AnnealError.from(thrown).code
  )
}

function put(s: Stage, name: string, bucket: string, options: Partial<PutRequest> = {}) {
  return outcomeOf(s.node(name).data.put(bucket, 'k', { ...value, ...options }))
}

async function stateOn(s: Stage, name: string, bucket: string, key = 'k'): Promise<string> {
  return (await s.cluster.sim.settle(s.node(name).data.get(bucket, key, {}))).state
}

/** Calls `act` when a node changes its bucket records for the nth time, before it has told a peer. */
function atStep(s: Stage, name: string, step: number, act: () => void): Promise<void> {
  let changes = 0
  return new Promise((resolve) =>
    s.node(name).cluster.buckets.onChange(() => {
      if (++changes === step) resolve(act())
    })
  )
}

/** Kills A at each step of a call. The write that B and C acknowledge afterwards must survive its return. */
function diesAtEachStep(call: (s: Stage, bucket: string) => Promise<unknown>): Script {
  return {
    async play(s) {
      const { sim } = s.cluster
      for (const step of steps) {
        const bucket = `b${step}`
        s.connect('ABC')
        const reached = atStep(s, 'A', step, () => s.connect('BC'))
        void outcomeOf(call(s, bucket))
        await sim.settle(reached)
        await sim.settle(s.node('A').cluster.table.persisted)
        s.host('A').crash()
        assert.equal(await sim.settle(put(s, 'B', bucket)), 'ok', `a write after step ${step}`)
        s.connect('ABC')
        await s.restart('A')
        await s.wait(3000)
        assert.equal(await stateOn(s, 'A', bucket), 'found', `the write after step ${step} stays`)
      }
    }
  }
}

/** Grants a lock in a new consistent bucket while C is down. */
async function lockWithoutC(s: Stage): Promise<void> {
  s.connect('ABC')
  s.host('C').crash()
  await s.wait(5000)
  await s.cluster.sim.settle(changeBucket(s.node('A'), 'locks', { type: 'consistent' }))
  assert.equal(await s.cluster.sim.settle(put(s, 'A', 'locks', ifAbsent)), 'ok')
  for (const name of 'AB') s.host(name).crash()
}

async function start(s: Stage, names: string): Promise<void> {
  for (const name of names) void s.host(name).start()
  await s.wait(10_000)
}

function forgetsType(disk: 'empty' | 'old'): Script {
  return {
    async play(s) {
      const take = () => s.cluster.sim.settle(put(s, 'C', 'locks', ifAbsent))
      const image = disk === 'old' ? s.host('B').disk.copy() : new Map()
      await lockWithoutC(s)
      s.host('B').replaceDisk(image)
      for (const when of ['at first', 'after a restart']) {
        await start(s, 'BC')
        assert.equal(await take(), 'quorum_unavailable', `the lock waits ${when}`)
        assert.match(s.node('B').lifecycle.unreadiness, new RegExp(`bring back ${s.id('A')}`))
        s.host('B').crash()
      }
      await start(s, 'AB')
      await s.repair('ABC')
      s.connect('ABC')
      assert.equal(await take(), 'precondition_failed')
    }
  }
}

/** Scripts about the generations of buckets. */
export const bucketScripts = {
  'a node dies at each step of a change of type': diesAtEachStep((s, bucket) =>
    changeBucket(s.node('A'), bucket, { type: 'lww' })
  ),
  'a node dies at each step of a drop': diesAtEachStep((s, bucket) =>
    dropBucket(s.node('A'), bucket)
  ),
  'an emptied node does not make a bucket forget its type': forgetsType('empty'),
  'an old copy does not make a bucket forget its type': forgetsType('old'),

  'an emptied majority waits for the operator': {
    async play(s) {
      await lockWithoutC(s)
      for (const name of 'AB') s.host(name).replaceDisk(new Map())
      await start(s, 'CAB')
      assert.equal(await s.cluster.sim.settle(put(s, 'C', 'locks', ifAbsent)), 'quorum_unavailable')
      assert.match(s.node('A').lifecycle.unreadiness, /a majority has lost its disks/)
      await s.cluster.sim.settle(s.node('A').membership.recover({ force: true }))
      assert.equal(await s.cluster.sim.settle(put(s, 'B', 'plain')), 'ok')
    }
  },

  'a node that has missed a recovery drops no later write': {
    async play(s) {
      const { sim } = s.cluster
      await lockWithoutC(s)
      s.host('B').replaceDisk(new Map())
      await start(s, 'BC')
      await sim.settle(s.node('C').membership.recover({ force: true }))
      await sim.settle(s.node('C').data.put('locks', 'later', value))
      await start(s, 'A')
      await s.repair('ABC')
      assert.equal(await stateOn(s, 'C', 'locks', 'later'), 'found', 'the write stays')
      assert.match(s.node('A').lifecycle.unreadiness, /start it with an empty data directory/)
      s.host('A').crash()
      s.host('A').replaceDisk(new Map())
      await start(s, 'A')
      await s.repair('ABC')
      assert.ok(s.node('A').lifecycle.isReady)
      assert.equal(await stateOn(s, 'A', 'locks', 'later'), 'found')
    }
  },
  'a node that has missed a fence writes after the search for keys': {
    async play(s) {
      const { sim } = s.cluster
      s.connect('ABC')
      // C hears of nothing, and the proposal of A is slow.
      s.node('C').cluster.buckets.merge = () => true
      const proposed = atStep(s, 'A', 3, () => s.hold((from, to) => from === 'A' || to === 'A'))
      const change = outcomeOf(changeBucket(s.node('A'), 'b', { type: 'lww' }))
      await sim.settle(proposed)
      const write = put(s, 'C', 'b')
      await s.wait(50)
      s.release()
      assert.equal(await sim.settle(change), 'ok')
      assert.equal(await sim.settle(write), 'bucket_dropped', 'no lost write is acknowledged')
    }
  },

  'writes race with a change of type': {
    async play(s) {
      s.connect('ABC')
      for (let delayMs = 0; delayMs < 30; delayMs += 2) {
        const bucket = `b${delayMs}`
        const changes = [
          outcomeOf(changeBucket(s.node('A'), bucket, { type: 'lww' })),
          outcomeOf(changeBucket(s.node('C'), bucket, { type: 'consistent' }))
        ]
        await s.wait(delayMs)
        const [write, ...others] = await s.cluster.sim.settle(
          Promise.all([put(s, 'B', bucket), ...changes])
        )
        for (const outcome of others) assert.match(outcome, /^(ok|bucket_not_empty)$/)
        assert.deepEqual([write, await stateOn(s, 'C', bucket)], ['ok', 'found'])
      }
    }
  },

  'a plain write that was read does not return after a drop': {
    async play(s) {
      const { sim } = s.cluster
      s.connect('ABC')
      for (const type of ['siblings', 'lww'] as const) {
        await sim.settle(changeBucket(s.node('A'), type, { type }))
        s.hold((from, to, kind) => from === 'A' && to === 'C' && kind === 'replicate')
        const write = put(s, 'A', type, { w: 'all' })
        await s.wait(100)
        assert.equal(await stateOn(s, 'B', type), 'found')
        await sim.settle(dropBucket(s.node('B'), type))
        s.release()
        await sim.settle(write)
        assert.equal(await stateOn(s, 'B', type), 'none', 'the value stays dropped')
      }
    }
  },

  'revisions grow across concurrent flushes, and no command fails': {
    replicas: 5,
    async play(s) {
      const { sim } = s.cluster
      s.connect('ABCDE')
      const flushes = [...'ABCD'].map(async (name) => {
        for (let i = 0; i < 3; i++) await flushBuckets(s.node(name), ['consistent'])
      })
      let latest = 0n
      for (let i = 0; i < 20; i++) {
        const { revision = 0n } = await sim.settle(s.node('E').data.put('consistent', 'x', value))
        assert.ok(revision > latest)
        latest = revision
      }
      await sim.settle(Promise.all(flushes))
    }
  }
} satisfies Record<string, Script>
