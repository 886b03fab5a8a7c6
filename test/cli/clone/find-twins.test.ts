import assert from 'node:assert/strict'
import { test } from 'node:test'
import { findTwins } from '../../../cli/clone/find-twins.ts'
import type { ClusterStatus, RingStatus } from '../../../client/index.ts'

/** n1 has answered. Only n4 is down, and only n3 is in its region. */
function twinsIn(id: string, ...partitions: string[][]): string[] {
  const members = Object.entries({ n2: 'eu', n3: 'us', n1: 'eu', n4: 'us', n5: 'eu' }).map(
    ([name, region]) => ({ id: name, region, up: name !== 'n4' })
  )
  const status = { node: { id: 'n1' }, cluster: { members } } as unknown as ClusterStatus
  const ring = { partitions: partitions.map((replicas) => ({ replicas, pending: [] })) }
  return findTwins(id, status, ring as unknown as RingStatus).map((twin) => twin.id)
}

test('a twin in the region of the member comes before one in another', () => {
  assert.deepEqual(twinsIn('n4', ['n2', 'n3', 'n4']), ['n3', 'n2'])
})

test('a member that runs, that holds nothing, or that has no twin is refused', () => {
  assert.throws(() => twinsIn('n2', ['n2', 'n3', 'n4']), /n2 is running/)
  assert.throws(() => twinsIn('n4', ['n1', 'n2', 'n3']), /n4 holds no partition/)
  assert.throws(() => twinsIn('n4', ['n1', 'n2', 'n4'], ['n3', 'n5', 'n4']), /n4 has no twin/)
})
