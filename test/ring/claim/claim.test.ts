import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import fc from 'fast-check'
import { buildRing, type Ring } from '../../../ring/ring.ts'
import type { Member } from '../../../server/cluster/cluster-metadata.ts'
import { foundersOf, memberOf } from '../arbitraries.ts'

const partitions = 256
const n = 3

function ringOf(members: Iterable<Member>): Ring {
  return buildRing(members, { partitions, replication: { n } })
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

describe('claim of 3 to 64 equal founders', () => {
  const founded = Array.from({ length: 62 }, (_, index) => ringOf(foundersOf(index + 3)))

  it('gives every founder the floor or the ceiling of an even share', () => {
    for (const ring of founded) assertEven(ring)
  })

  it('gives the same shares in zones of any sizes', () => {
    const zones = fc.array(fc.constantFrom('a', 'b', 'c'), { minLength: 3, maxLength: 16 })
    fc.assert(
      fc.property(zones, (chosen) => {
        assertEven(ringOf(chosen.map((zone, index) => memberOf(`n${index}`, { zone }))))
      }),
      { numRuns: 40 }
    )
  })

  it('spreads replicas as evenly as owners: within 10 % for up to 25 members', () => {
    for (const ring of founded) assertReplicasWithin(ring, slackOf(ring))
  })

  it('keeps replicas within 10 % of even in equal zones of founders', () => {
    for (const zones of [2, 3, 4]) {
      for (let each = 1; each * zones <= 24; each++) {
        assertReplicasWithin(ringOf(foundersOf(each * zones, zones)), 0.1)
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
  const weights = fc.array(fc.integer({ min: 1, max: 8 }), { minLength: 3, maxLength: 12 })

  it('are shared out so that no move of one partition would be fairer', () => {
    fc.assert(
      fc.property(weights, (chosen) => {
        const members = chosen.map((weight, index) => memberOf(`w${index}`, { weight }))
        const counts = ownedBy(ringOf(members))
        for (const poor of members) {
          for (const rich of members) {
            const gain = (2 * (counts.get(poor.id) ?? 0) + 1) / poor.weight
            const loss = (2 * (counts.get(rich.id) ?? 0) - 1) / rich.weight
            assert.ok(gain >= loss - 1e-9, `${rich.id} should give one to ${poor.id}`)
          }
        }
      }),
      { numRuns: 40 }
    )
  })

  it('give twice the weight twice the partitions', () => {
    const members = [memberOf('a', { weight: 2 }), memberOf('b'), memberOf('c')]
    assert.deepEqual([...ownedBy(ringOf(members)).values()], [128, 64, 64])
    const four = [...members, memberOf('d', { weight: 4 })]
    assert.deepEqual([...ownedBy(ringOf(four)).values()], [64, 32, 32, 128])
  })
})
