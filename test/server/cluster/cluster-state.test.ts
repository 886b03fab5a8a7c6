import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { emptyMetadata } from '../../../ring/cluster-metadata.ts'
import { ClusterState } from '../../../server/cluster/cluster-state.ts'
import { foundersOf } from '../../ring/arbitraries.ts'

const founders = foundersOf(3)

/** Each with what release 0.1 has left on its disk: data, and no id. */
function upgradedMembers(): ClusterState[] {
  const members = new Map(founders.map((member) => [member.id, member]))
  const stored = { ...emptyMetadata, members, sealed: true }
  return founders.map((self, index) => {
    const log = { debug() {}, info() {}, warn() {}, error() {} }
    const ring = { partitions: 16, replication: { n: 3 } }
    const newId = String(index + 1).repeat(32)
    const options = { self, ring, newId, log, persist: async () => {} }
    return new ClusterState(options, stored)
  })
}

describe('a cluster whose data was written by release 0.1', () => {
  test('is given one id, once the others are known to have none', () => {
    const members = upgradedMembers()
    const [lowest = assert.fail()] = members
    const areEqual = (id: string) =>
      members[founders.findIndex((founder) => founder.id === id)]?.digest === lowest.digest
    const giveAll = (isEqual: (id: string) => boolean) => {
      for (const member of members) member.giveId(isEqual)
      return members.map(({ identity }) => identity.ids.length)
    }
    assert.deepEqual(
      giveAll((id) => id !== founders[2]?.id),
      [0, 0, 0],
      'one is not upgraded yet'
    )
    assert.deepEqual(giveAll(areEqual), [1, 0, 0])
    for (const member of members) assert.ok(member.merge(lowest.metadata))
    assert.deepEqual(giveAll(areEqual), [1, 1, 1])
    for (const { identity } of members) assert.deepEqual(identity, lowest.identity)
  })
})
