import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Placement } from '../../../ring/layout.ts'
import { reasonsForMoves } from '../../../server/membership/plan-reasons.ts'

/** Each word is a partition, and each letter a member. Capitals are in the region `us`. */
function placement(table: string): Placement {
  const replicas = table.split(' ').map((word) => [...word])
  const members = [...new Set(replicas.flat())].map((id) => {
    return { id, host: id, zone: '', weight: 1, region: id < 'a' ? 'us' : 'eu' }
  })
  return { members, replicas, replication: new Map(Object.entries({ eu: 3, us: 3 })) }
}

const cases = [
  ['abc abc', 'cab abc'],
  ['abc abc', 'abd abc', '1 partition: inside the group of a, b, c and d, copies move to d'],
  [
    'abc abc',
    'abd abd',
    '2 partitions: inside the group of a, b and d, copies move away from c to d'
  ],
  [
    'abc abd abd',
    'abc abc abd',
    '1 partition: inside the group of a, b, c and d, copies move to fit its weights, zones and number of replicas'
  ],
  [
    'abc ade',
    'abc def',
    '1 partition: the group of a, b, c, d and e splits, and a new group of d, e and f takes its share'
  ],
  ['abc abc', 'abc def', '1 partition: a new group of d, e and f takes its share'],
  ['abc def', 'abc ade', '1 partition: the group of d, e and f dissolves'],
  [
    'abc abc def',
    'abc def def',
    '1 partition: whole partitions move between groups to even out the load'
  ],
  ['abc def', 'abcABC defABC', '2 partitions: a new group of A, B and C takes its share'],
  ['abcABC defABC', 'abc def', '2 partitions: the group of A, B and C dissolves']
]
for (const [before = '', after = '', ...reasons] of cases) {
  test(`the plan explains the way from "${before}" to "${after}"`, () => {
    assert.deepEqual(reasonsForMoves(placement(before), placement(after)), reasons)
  })
}
