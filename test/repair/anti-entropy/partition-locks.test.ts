import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { PartitionLocks } from '../../../repair/anti-entropy/partition-locks.ts'

const now = { nowMs: 0 }
const first = { nowMs: 0, goesFirst: true }
const ordinary = (isTentative = false) => ({
  peer: 'n3',
  catchesUp: false,
  isTentative,
  giveWayTo() {}
})
const catchUp = (isTentative = false) => ({
  peer: 'n3',
  catchesUp: true,
  isTentative,
  giveWayTo() {}
})

/** Partition 0 is free again after it was busy for a catch-up. */
function afterRefusal(): PartitionLocks {
  const [locks, holder] = [new PartitionLocks(), ordinary()]
  locks.take([0], holder, now)
  assert.deepEqual(locks.take([0], catchUp(), now), [])
  assert.deepEqual(locks.take([0], holder, now), [0])
  locks.releaseAll(holder)
  return locks
}

describe('a partition that was busy for a catch-up', () => {
  it('is reserved until a catch-up has had it', () => {
    const [locks, retry] = [afterRefusal(), catchUp()]
    assert.deepEqual(locks.take([0, 1], ordinary(), now), [1])
    assert.deepEqual(locks.take([0], retry, now), [0])
    locks.releaseAll(retry)
    assert.deepEqual(locks.take([0], ordinary(), now), [0])
  })

  it('is free again if the catch-up does not return', () => {
    assert.deepEqual(afterRefusal().take([0], ordinary(), { nowMs: 30_000 }), [0])
  })
})

describe('a lock', () => {
  const cases = [
    ['is taken from a tentative claim by a lower id', ordinary(true), ordinary(), first, true],
    ['is not taken by a higher id', ordinary(true), ordinary(), now, false],
    ['is not taken once the peer has answered', ordinary(), ordinary(), first, false],
    ['is taken from a tentative catch-up by another', catchUp(true), catchUp(), first, true],
    ['is not taken from a catch-up by another session', catchUp(true), ordinary(), first, false]
  ] as const
  for (const [title, holder, rival, order, isTaken] of cases) {
    it(title, () => {
      const locks = new PartitionLocks()
      locks.take([0], holder, now)
      assert.deepEqual(locks.take([0], rival, order), isTaken ? [0] : [])
      assert.equal(locks.isHeldBy(0, holder), !isTaken)
      locks.releaseAll(holder)
      assert.equal(locks.held, Number(isTaken))
    })
  }
})

it('the sessions of a peer share a turn, but a catch-up has its own', () => {
  const locks = new PartitionLocks()
  assert.equal(locks.joinTurn(ordinary(), 0), 0)
  assert.equal(locks.joinTurn(catchUp(), 12_000), 12_000)
  assert.equal(locks.joinTurn(ordinary(), 13_000), 0)
})
