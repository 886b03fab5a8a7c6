import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { PartitionLocks } from '../../../repair/anti-entropy/partition-locks.ts'

const ordinary = { catchesUp: false, nowMs: 0 }
const catchUp = { catchesUp: true, nowMs: 0 }

/** Partition 0 is free again after it was busy for a catch-up. */
function afterRefusal(): PartitionLocks {
  const [locks, holder] = [new PartitionLocks(), {}]
  locks.take([0], holder, ordinary)
  assert.deepEqual(locks.take([0], {}, catchUp), [])
  assert.deepEqual(locks.take([0], holder, ordinary), [0])
  locks.releaseAll(holder)
  return locks
}

describe('a partition that was busy for a catch-up', () => {
  it('is reserved until a catch-up has had it', () => {
    const [locks, retry] = [afterRefusal(), {}]
    assert.deepEqual(locks.take([0, 1], {}, ordinary), [1])
    assert.deepEqual(locks.take([0], retry, catchUp), [0])
    locks.releaseAll(retry)
    assert.deepEqual(locks.take([0], {}, ordinary), [0])
  })

  it('is free again if the catch-up does not return', () => {
    assert.deepEqual(afterRefusal().take([0], {}, { ...ordinary, nowMs: 30_000 }), [0])
  })
})
