import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import fc from 'fast-check'
import type { Member } from '../../ring/cluster-metadata.ts'
import { buildRing, type Ring } from '../../ring/ring.ts'
import { foundersOf, historyOf, memberOf, type Step, steps } from './arbitraries.ts'

const partitions = 256
const n = 3

// Proven properties run on random histories. Measured bounds use this fixed seed, so that they cannot fail a build by
// chance.
const seed = 20260101

function ringOf(members: Iterable<Member>): Ring {
  return buildRing(members, { partitions, replication: { n } })
}

function ringsOf(records: readonly (readonly Member[])[]): readonly Ring[] {
  return records.map((members) => ringOf(members))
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

function ownersMoved(before: Ring, after: Ring): number {
  return before.owners.filter((owner, partition) => owner !== after.owners[partition]).length
}

/** Counts the new replicas. */
function replicasMoved(before: Ring, after: Ring): number {
  let moved = 0
  for (let partition = 0; partition < partitions; partition++) {
    const held = new Set(before.replicas(partition))
    moved += after.replicas(partition).filter((id) => !held.has(id)).length
  }
  return moved
}

function* pairsOf(rings: readonly Ring[]): Iterable<readonly [Ring, Ring]> {
  for (const [index, after] of rings.entries()) {
    const before = rings[index - 1]
    if (before !== undefined) yield [before, after]
  }
}

/** Three founders that grow to 64, one by one. */
function grownRings(zones: number): readonly Ring[] {
  const joins = Array.from({ length: 61 }, () => 0)
  return ringsOf(historyOf(foundersOf(3, zones), joins, { least: 3, most: 64, zones }))
}

/** Checks the rings of random histories of a cluster of 3 to 16 members, one ring after every step. */
function inHistories(zones: number, check: (rings: readonly Ring[]) => void, fixed: boolean): void {
  const bounds = { least: 3, most: 16, zones }
  fc.assert(
    fc.property(fc.integer({ min: 3, max: 16 }), steps, (founders, changes: readonly Step[]) => {
      check(ringsOf(historyOf(foundersOf(founders, zones), changes, bounds)))
    }),
    fixed ? { numRuns: 40, seed } : { numRuns: 15 }
  )
}

describe('claim of 3 to 64 equal members', () => {
  const sizes = Array.from({ length: 62 }, (_, index) => index + 3)
  const founded = ringsOf(sizes.map((count) => foundersOf(count)))
  const grown = grownRings(1)

  it('gives every founder the floor or the ceiling of an even share', () => {
    for (const ring of founded) assertEven(ring)
  })

  it('gives the same shares to members that joined one by one', () => {
    for (const ring of grown) assertEven(ring)
  })

  it('gives the same shares over any history, in any zones', () => {
    inHistories(3, (rings) => rings.forEach(assertEven), false)
  })

  it('spreads replicas as evenly as owners: within 10 % for up to 25 members', () => {
    for (const ring of founded) assertReplicasWithin(ring, slackOf(ring))
    for (const ring of grown) assertReplicasWithin(ring, slackOf(ring))
  })

  it('keeps replicas within 10 % of even while 3 to 16 members come and go', () => {
    const check = (rings: readonly Ring[]): void => {
      for (const ring of rings) assertReplicasWithin(ring, 0.1)
    }
    inHistories(1, check, true)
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

describe('movement', () => {
  it('is at most a fair share of owners, and never between two that stay', () => {
    inHistories(
      3,
      (rings) => {
        for (const [before, after] of pairsOf(rings)) {
          const larger = Math.max(before.memberIds.length, after.memberIds.length)
          assert.ok(ownersMoved(before, after) <= Math.ceil(partitions / larger))
          const stay = new Set(before.memberIds.filter((id) => after.memberIds.includes(id)))
          for (const [partition, owner] of before.owners.entries()) {
            const next = after.owners[partition] ?? ''
            assert.ok(owner === next || !stay.has(owner) || !stay.has(next))
          }
        }
      },
      false
    )
  })

  it('of replicas is at most 1.1 fair shares in one zone', () => {
    inHistories(1, (rings) => assertReplicasMoved(rings, 1.1), true)
    assertReplicasMoved(grownRings(1), 1.1)
  })

  it('of replicas is at most 1.6 fair shares on growth over three equal zones', () => {
    assertReplicasMoved(grownRings(3), 1.6)
  })

  it('is the same for a join and for the removal of that member', () => {
    const founders = foundersOf(6)
    const joined = [...founders, memberOf('j', { joinedAt: 1 })]
    const left = [...founders, memberOf('j', { joinedAt: 1, removedAt: 2, state: 'removed' })]
    const [before, during, after] = ringsOf([founders, joined, left])
    assert.ok(before !== undefined && during !== undefined && after !== undefined)
    assert.equal(ownersMoved(during, after), ownersMoved(before, during))
    assert.ok(ownersMoved(before, after) <= ownersMoved(before, during))
  })
})

function assertReplicasMoved(rings: readonly Ring[], fairSharesMax: number): void {
  for (const [before, after] of pairsOf(rings)) {
    const larger = Math.max(before.memberIds.length, after.memberIds.length)
    const fairShare = (n * partitions) / larger
    const moved = replicasMoved(before, after) / fairShare
    assert.ok(moved <= fairSharesMax, `${moved} fair shares moved among ${larger} members`)
  }
}

describe('weights', () => {
  const weights = fc.array(fc.integer({ min: 1, max: 8 }), { minLength: 3, maxLength: 12 })

  it('are shared out so that no move of one partition would be fairer, in any order of joining', () => {
    fc.assert(
      fc.property(weights, fc.nat(), (chosen, founders) => {
        const members = chosen.map((weight, index) =>
          memberOf(`w${index}`, { weight, joinedAt: index <= founders % 12 ? 0 : index })
        )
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
    const joined = [...members, memberOf('d', { weight: 4, joinedAt: 1 })]
    assert.deepEqual([...ownedBy(ringOf(joined)).values()], [64, 32, 32, 128])
  })
})
