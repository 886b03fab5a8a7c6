import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { youngMsOf } from '../../../repair/anti-entropy/leaf-content.ts'
import { planTransfers } from '../../../repair/anti-entropy/transfer-plan.ts'
import { hashContent, type Version } from '../../../storage/versions/version.ts'
import { emptyVector, makeActor } from '../../../storage/versions/version-vector.ts'
import { expectMarks } from '../../support/expect-marks.ts'
import { keyOf, MemoryReplica, version } from './memory-replica.ts'
import { Pair } from './pair.ts'

const nowMs = 1_000_000
const youngMs = 2000

function writtenAt(timeMs: number): Version {
  const dot = { actor: makeActor('incarnat', 1), counter: 1 }
  const payload = {
    tombstone: true,
    timeMs,
    expiresAtMs: 0,
    contentType: '',
    meta: [],
    size: 0,
    value: null
  }
  return { ...payload, dot, causalContext: emptyVector, contentHash: hashContent(dot, payload) }
}

const youngFor = (...agesMs: number[]) =>
  youngMsOf(
    agesMs.map((ageMs) => writtenAt(nowMs - ageMs)),
    nowMs
  )

describe('a difference is young', () => {
  it('for the replication time after the latest write', () => {
    assert.equal(youngFor(500), 1500)
    assert.equal(youngFor(60_000, 500), 1500)
    assert.equal(youngFor(2000), 0)
    assert.equal(youngFor(), 0)
  })

  it('no longer than that if the clock of the writer is slightly ahead', () => {
    assert.equal(youngFor(-300), 2000)
  })

  it('not at all if the clock of the writer is far ahead', () => {
    assert.equal(youngFor(-2000), 0)
    assert.equal(youngFor(-120_000), 0)
    assert.equal(youngFor(-120_000, 500), 1500)
  })

  const foundFor = (theirsMs: number, connectedSinceMs = 0) => {
    const { dot, causalContext } = writtenAt(nowMs)
    const header = {
      keyDigest: 7,
      youngMs: theirsMs,
      versions: [{ dot, causalContext, timeMs: null }]
    }
    const side = new MemoryReplica(1)
    const rules = { replica: side, salt: Buffer.alloc(8), nowMs, connectedSinceMs }
    const [found] = planTransfers(
      { leaf: 0, ours: [], theirs: [header], collectable: [], isExplained: true },
      rules
    )
    return found?.youngMs
  }

  it('no longer than the replication time, whatever the peer claims', () => {
    assert.equal(foundFor(1200), 1200)
    assert.equal(foundFor(Number.MAX_SAFE_INTEGER), youngMs)
  })

  it('only if it was written after the two nodes connected', () => {
    assert.equal(foundFor(1200, nowMs - 900), 1200)
    assert.equal(foundFor(1200, nowMs - 700), 0)
  })
})

describe('a version that arrives after its leaf was listed', () => {
  const partitions = [0]

  /** The responder holds a newer version of one key, which may reach the initiator during the comparison. */
  async function compareWhile(comes: boolean) {
    const ours = new MemoryReplica(1)
    const theirs = new MemoryReplica(1)
    for (let i = 0; i < 100; i++) {
      const same = [version('n1')]
      for (const side of [ours, theirs]) side.set(keyOf('b', `key ${i}`), same)
    }
    const key = keyOf('b', 'key 7')
    const newer = [version('n2', ours.get(key))]
    theirs.set(key, newer)
    const pair = new Pair(ours, theirs)
    pair.onRequest = (step) => {
      if (comes && step === 'leaves') ours.set(key, newer)
    }
    const { end, reason, counters } = await pair.run({ partitions })
    assert.equal(end, 'done', reason)
    assert.deepEqual(ours.roots(), theirs.roots())
    return counters.rowsReceived
  }

  it('is not fetched', async () => {
    assert.equal(await compareWhile(true), 0)
    assert.equal(await compareWhile(false), 1)
  })
})

describe('a write between the snapshots of the two sides', () => {
  it('makes the session list no leaf, but hides no lasting difference', async () => {
    for (const lasting of [0, 1]) {
      const [ours, theirs] = [new MemoryReplica(1), new MemoryReplica(1)]
      const writeBoth = (name: string) => {
        const same = [version('n1')]
        for (let i = 0; i < 100; i++) {
          for (const side of [ours, theirs]) side.set(keyOf('b', `${name} ${i}`), same)
        }
      }
      writeBoth('earlier')
      if (lasting > 0) theirs.set(keyOf('b', 'missed'), [version('n2')])
      const pair = new Pair(ours, theirs)
      pair.onRequest = (step) => {
        if (step === 'roots') writeBoth('meanwhile')
      }
      const { counters, partitions } = await pair.run({ partitions: [0] })
      assert.deepEqual([counters.leavesCompared, counters.rowsReceived], [lasting, lasting])
      assert.equal(partitions.get(0)?.verdict, 'equal')
    }
  })
})

describe('a difference that stays young', () => {
  /** The initiator writes the key each time it lists the leaf. */
  async function compareWhileWritten(isReported: boolean) {
    const ours = new MemoryReplica(1)
    const theirs = new MemoryReplica(1)
    const pair = new Pair(ours, theirs)
    const key = keyOf('b', 'hot')
    const write = () => ours.set(key, [version('n1', ours.get(key), { timeMs: pair.time.now() })])
    write()
    theirs.set(key, ours.get(key))
    write()
    ours.reported = () => isReported
    ours.onCall = (name) => {
      if (name === 'list') write()
    }
    const { end, reason, counters, partitions } = await pair.run({ partitions: [0] })
    assert.equal(end, 'done', reason)
    assert.equal(counters.rowsSent, 0)
    return {
      verdict: partitions.get(0)?.verdict,
      proofs: [ours.proofs.length, theirs.proofs.length]
    }
  }

  it('prevents the proof if the report table covers it', async (t) => {
    expectMarks(t, 'a recent difference prevents a proof')
    assert.deepEqual(await compareWhileWritten(true), { verdict: 'differs', proofs: [0, 0] })
  })

  it('allows the proof if it is above the report table', async () => {
    assert.deepEqual(await compareWhileWritten(false), { verdict: 'equal', proofs: [1, 1] })
  })
})
