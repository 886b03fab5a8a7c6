import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { PartitionRole } from '../../repair/membership/filled-partitions.ts'
import { Standings } from '../../repair/standings.ts'
import { noWatermark } from '../../repair/tombstones/watermark-vector.ts'

const doubts = ['isBehind', 'isStarting', 'isDamaged'] as const
type Doubt = (typeof doubts)[number]

/** Every combination of a role and of evidence against one partition. */
const cases = (['none', 'unfilled', 'filled'] as PartitionRole[]).flatMap((role) =>
  Array.from({ length: 2 ** doubts.length }, (_, bits) => {
    const has = (doubt: Doubt) => (bits & (1 << doubts.indexOf(doubt))) !== 0
    const standings = new Standings({
      isAllFilled: () => false,
      hadLoss: () => false,
      partitions: 1,
      roleIn: () => role,
      watermarks: {
        hasLostAnyData: true,
        hasLostData: () => false,
        hasUnprovenPartner: () => false,
        doubt: () => (has('isDamaged') ? noWatermark : null),
        ofPeers: {
          isBehind: () => has('isBehind'),
          isBehindForVotes: () => false,
          partitionsAhead: [0]
        }
      },
      startupGate: { isClosed: () => has('isStarting'), opened: () => null }
    })
    return { role, has, standings, name: `${role} ${doubts.filter(has)}` }
  })
)

test('a replica that may hold deleted values or lack old rows serves no reads and fills no other', () => {
  for (const { role, has, standings, name } of cases) {
    const expected = role === 'filled' && !has('isBehind') && !has('isStarting')
    assert.equal(standings.may('serve', 0), expected, name)
    assert.equal(standings.may('fill', 0), expected, name)
  }
})

test('a new replica is no witness, coordinates nothing, and does not count as behind', () => {
  for (const { role, has, standings, name } of cases) {
    assert.equal(standings.may('attest', 0), role !== 'unfilled', name)
    assert.equal(standings.may('coordinate', 0), role !== 'unfilled', name)
    assert.equal(standings.isBehindAnywhere, role === 'filled' && has('isBehind'), name)
  }
})
