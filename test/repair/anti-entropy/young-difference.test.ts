import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { youngMsOf } from '../../../repair/anti-entropy/leaf-content.ts'
import { planTransfers } from '../../../repair/anti-entropy/transfer-plan.ts'
import { hashContent, type Version } from '../../../storage/versions/version.ts'
import { emptyVector, makeActor } from '../../../storage/versions/version-vector.ts'
import { Pair, stepOf } from './pair.ts'
import { keyOf, MemorySide, version } from './side.ts'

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
  it('for what is left of the time in which a write spreads, after the latest write', () => {
    assert.equal(youngFor(500), 1500)
    assert.equal(youngFor(60_000, 500), 1500)
    assert.equal(youngFor(2000), 0)
    assert.equal(youngFor(), 0)
  })

  it('no longer where the clock of the writer is a little ahead', () => {
    assert.equal(youngFor(-300), 2000)
  })

  it('not at all where clocks disagree by so much that age means nothing', () => {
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
    const side = new MemorySide(1)
    const rules = { side, session: Buffer.alloc(8), nowMs, connectedSinceMs }
    const [found] = planTransfers({ leaf: 0, ours: [], theirs: [header], collectable: [] }, rules)
    return found?.youngMs
  }

  it('for no longer than this side would wait itself, whatever the other side says', () => {
    assert.equal(foundFor(1200), 1200)
    assert.equal(foundFor(Number.MAX_SAFE_INTEGER), youngMs)
  })

  it('only where it was written since the two have been connected', () => {
    assert.equal(foundFor(1200, nowMs - 900), 1200)
    assert.equal(foundFor(1200, nowMs - 700), 0)
  })
})

describe('a version that came in after the leaf was listed', () => {
  const partitions = [0]

  /** The other side holds a newer version of one key of many; the write comes through while leaves are compared. */
  async function compareWhile(comes: boolean) {
    const ours = new MemorySide(1)
    const theirs = new MemorySide(1)
    for (let i = 0; i < 100; i++) {
      const same = [version('n1')]
      for (const side of [ours, theirs]) side.set(keyOf('b', `key ${i}`), same)
    }
    const key = keyOf('b', 'key 7')
    const newer = [version('n2', ours.get(key))]
    theirs.set(key, newer)
    const pair = new Pair(ours, theirs)
    pair.onRequest = (frame) => {
      if (comes && stepOf(frame) === 'compare') ours.set(key, newer)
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

describe('a difference that is young whenever it is looked at', () => {
  /** One key is written on this side each time that its leaf is listed. */
  async function compareWhileWritten(isReported: boolean) {
    const ours = new MemorySide(1)
    const theirs = new MemorySide(1)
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

  it('keeps the partition from being proven where it should be everywhere', async () => {
    assert.deepEqual(await compareWhileWritten(true), { verdict: 'differs', proofs: [0, 0] })
  })

  it('does no harm where nobody has vouched for it yet', async () => {
    assert.deepEqual(await compareWhileWritten(false), { verdict: 'equal', proofs: [1, 1] })
  })
})
