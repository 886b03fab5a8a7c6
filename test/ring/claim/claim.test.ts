import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Member } from '../../../ring/member.ts'
import { withoutRegions } from '../../../ring/replication.ts'
import type { Ring } from '../../../ring/ring.ts'
import { foundedRing, initialMembersOf, memberOf } from '../arbitraries.ts'

const partitions = 256
const n = 3

function ringOf(members: Iterable<Member>): Ring {
  return foundedRing(members, { partitions, replication: withoutRegions(n) })
}

function ownedBy(ring: Ring): ReadonlyMap<string, number> {
  return countsOf(ring, ring.owners)
}

function replicatedBy(ring: Ring): ReadonlyMap<string, number> {
  const all = Array.from({ length: ring.partitions }, (_, partition) => ring.replicas(partition))
  return countsOf(ring, all.flat())
}

function countsOf(ring: Ring, ids: readonly string[]): ReadonlyMap<string, number> {
  const counts = new Map(ring.memberIds.map((id) => [id, 0]))
  for (const id of ids) counts.set(id, (counts.get(id) ?? 0) + 1)
  return counts
}

function assertEven(ring: Ring): void {
  const even = partitions / ring.memberIds.length
  for (const [id, count] of ownedBy(ring)) {
    const fair = count === Math.floor(even) || count === Math.ceil(even)
    assert.ok(fair, `${id} of ${ring.memberIds.length} owns ${count} of ${partitions}`)
  }
}

/** Every member replicates an even share, give or take the fraction `slack`. */
function assertReplicasWithin(ring: Ring, slack: number): void {
  const members = ring.memberIds.length
  const even = (Math.min(n, members) * partitions) / members
  for (const [id, count] of replicatedBy(ring)) {
    const off = Math.abs(count / even - 1)
    assert.ok(off <= slack, `${id} of ${members} replicates ${count}, ${even} would be even`)
  }
}

describe('layout 0 of 3 to 64 equal members', () => {
  const founded = Array.from({ length: 62 }, (_, index) => ringOf(initialMembersOf(index + 3)))

  it('makes each of up to 31 members the owner of the floor or the ceiling of an even share', () => {
    for (const ring of founded) if (ring.memberIds.length <= 31) assertEven(ring)
  })

  it('spreads replicas as evenly as owners: within 10 % for up to 25 members', () => {
    for (const ring of founded) assertReplicasWithin(ring, slackOf(ring))
  })

  it('keeps replicas within 10 % of even in equal zones', () => {
    for (const zones of [2, 3, 4]) {
      for (let each = 1; each * zones <= 24; each++) {
        assertReplicasWithin(ringOf(initialMembersOf(each * zones, zones)), 0.1)
      }
    }
  })
})

/** The imbalance that whole partitions force, but at least 10 %. */
function slackOf({ memberIds }: Ring): number {
  const even = partitions / memberIds.length
  return Math.max(0.1, Math.ceil(even) / even - 1, 1 - Math.floor(even) / even)
}

describe('weights', () => {
  it('give twice the weight twice the copies', () => {
    const members = [...'abcdefg'].map((id) => memberOf(id, { weight: id === 'a' ? 2 : 1 }))
    assert.deepEqual([...replicatedBy(ringOf(members)).values()], [192, 96, 96, 96, 96, 96, 96])
  })
})
