import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import fc from 'fast-check'
import { toHex } from '../../core/bytes.ts'
import { hash64 } from '../../core/hash.ts'
import { buildRing, type Ring } from '../../ring/ring.ts'
import type { Member } from '../../server/cluster/cluster-metadata.ts'
import { documents, foundersOf, memberOf } from './arbitraries.ts'

const partitions = 256

function ringOf(members: Iterable<Member>, n = 3): Ring {
  return buildRing(members, { partitions, replication: { n } })
}

function regionalRingOf(members: Iterable<Member>, regions: Record<string, number>): Ring {
  const replication = { regions: new Map(Object.entries(regions)) }
  return buildRing(members, { partitions, replication })
}

function replicaSets(ring: Ring): readonly (readonly string[])[] {
  return Array.from({ length: ring.partitions }, (_, partition) => ring.replicas(partition))
}

/** The observable state of a ring. */
function contentOf(ring: Ring): unknown {
  const preferenceLists = Array.from({ length: ring.partitions }, (_, partition) =>
    ring.preferenceList(partition)
  )
  const { epoch, owners, memberIds } = ring
  return { epoch, owners, memberIds, preferenceLists, replicas: replicaSets(ring) }
}

/** Up to 10 founders in up to 5 zones of any sizes. */
const founderSets = fc
  .array(fc.nat({ max: 4 }), { minLength: 1, maxLength: 10 })
  .map((zones) => zones.map((zone, index) => memberOf(`n${index}`, { zone: `z${zone}` })))

describe('ring', () => {
  it('is the same from release to release, since nodes of both must agree on it', () => {
    const weighted = foundersOf(8, 3).map((member, at) => ({ ...member, weight: 1 + (at % 4) }))
    const spread = foundersOf(7, 3).map((member, at) => ({
      ...member,
      region: at < 4 ? 'eu' : 'us'
    }))
    const pinned = [
      [ringOf(foundersOf(3)), 'f904214eefc94f63', 'b18db0653beb35f1'],
      [ringOf(foundersOf(12, 3)), '377c57887fc2ed75', 'd67f4b5db6d6b831'],
      [ringOf(weighted), '9f45b4a8d98785bd', '6c01eae901285f75'],
      [regionalRingOf(spread, { eu: 3, us: 2 }), '1d7b7c38ef0f479c', '77e2531fb0bb3ac0']
    ] as const
    for (const [ring, epoch, digest] of pinned) {
      const lists = Array.from({ length: partitions }, (_, at) => ring.preferenceList(at))
      assert.equal(toHex(hash64(Buffer.from(lists.join(' ')))), digest)
      assert.equal(ring.epoch, epoch)
    }
  })

  it('depends on the records, not on their order', () => {
    fc.assert(
      fc.property(founderSets, fc.nat(), (members, turn) => {
        const turned = members.toSorted((a, b) => order(a, turn) - order(b, turn))
        assert.deepEqual(contentOf(ringOf(turned)), contentOf(ringOf(members)))
      }),
      { numRuns: 20 }
    )
  })

  it('has complete preference lists, replicas first, for any valid metadata', () => {
    const counts = fc.constantFrom(1, 2, 4, 16, 256)
    fc.assert(
      fc.property(documents, counts, fc.boolean(), (metadata, partitionCount, byRegion) => {
        const regions = new Map([
          ['eu', 2],
          ['us', 1]
        ])
        const ring = buildRing(metadata.members.values(), {
          partitions: partitionCount,
          replication: byRegion ? { regions } : { n: 2 }
        })
        const expected = [...metadata.members.values()]
          .filter(({ state }) => state === 'normal')
          .map(({ id }) => id)
          .sort()
        assert.deepEqual(ring.memberIds, expected)
        for (let partition = 0; partition < partitionCount; partition++) {
          const preferred = ring.preferenceList(partition)
          assert.deepEqual([...preferred].sort(), expected)
          const replicas = ring.replicas(partition)
          assert.deepEqual(replicas, preferred.slice(0, replicas.length))
          assert.equal(ring.owners[partition], replicas[0])
          if (!byRegion) assert.equal(replicas.length, Math.min(2, expected.length))
        }
      }),
      { numRuns: 200 }
    )
  })

  it('holds nothing without members', () => {
    const ring = ringOf([memberOf('a', { state: 'joining' })])
    assert.deepEqual(ring.owners, [])
    assert.deepEqual(ring.replicas(0), [])
    assert.deepEqual(ring.preferenceList(0), [])
  })

  it('follows the owners clockwise within one zone', () => {
    const ring = ringOf(foundersOf(7))
    for (let partition = 0; partition < partitions; partition++) {
      const clockwise = Array.from(
        { length: partitions },
        (_, step) => ring.owners[(partition + step) % partitions] ?? ''
      )
      assert.deepEqual(ring.preferenceList(partition), [...new Set(clockwise)])
    }
  })

  it('puts replicas into as many zones as there are', () => {
    fc.assert(
      fc.property(founderSets, fc.integer({ min: 1, max: 5 }), (members, n) => {
        const zoneById = new Map(members.map(({ id, zone }) => [id, zone]))
        const zoneCount = new Set(zoneById.values()).size
        for (const replicas of replicaSets(ringOf(members, n))) {
          assert.equal(new Set(replicas).size, Math.min(n, members.length))
          const held = new Set(replicas.map((id) => zoneById.get(id)))
          assert.equal(held.size, Math.min(n, zoneCount))
        }
      }),
      { numRuns: 40 }
    )
  })

  it('moves no owner when the number of replicas is changed', () => {
    const members = foundersOf(9, 3)
    assert.deepEqual(ringOf(members, 5).owners, ringOf(members, 2).owners)
  })

  it('excludes nodes that wait to join', () => {
    const founders = foundersOf(4)
    const waiting = [...founders, memberOf('w', { state: 'joining' })]
    assert.deepEqual(contentOf(ringOf(waiting)), contentOf(ringOf(founders)))
  })

  it('ignores a removed member that was never in the ring', () => {
    const founders = foundersOf(4)
    const never = memberOf('x', { state: 'removed' })
    assert.deepEqual(contentOf(ringOf([...founders, never])), contentOf(ringOf(founders)))
  })
})

describe('the epoch of a ring', () => {
  it('is 16 hexadecimal digits', () => {
    assert.match(ringOf(foundersOf(3)).epoch, /^[0-9a-f]{16}$/)
  })

  it('stays when something changes that the ring does not depend on', () => {
    const founders = foundersOf(3)
    const moved = founders.map((member) => ({ ...member, version: 9, http: 'h', peer: 'p' }))
    const elsewhere = founders.map((member) => ({ ...member, region: 'eu' }))
    assert.equal(ringOf(moved).epoch, ringOf(founders).epoch)
    assert.equal(ringOf(elsewhere).epoch, ringOf(founders).epoch)
  })

  it('changes with everything that the ring depends on', () => {
    const founders = foundersOf(3)
    const changed = (fields: Partial<Member>): readonly Member[] =>
      founders.map((member, index) => (index === 0 ? { ...member, ...fields } : member))
    const rings = [
      ringOf(founders),
      ringOf(founders, 2),
      buildRing(founders, { partitions: 128, replication: { n: 3 } }),
      regionalRingOf(founders, { '': 3 }),
      ringOf(changed({ id: 'other' })),
      ringOf(changed({ zone: 'other' })),
      ringOf(changed({ weight: 2 })),
      ringOf(changed({ state: 'joining' }))
    ]
    assert.equal(new Set(rings.map(({ epoch }) => epoch)).size, rings.length)
  })
})

describe('a ring over several regions', () => {
  const eu = ['e1', 'e2', 'e3', 'e4'].map((id) => memberOf(id, { region: 'eu' }))
  const us = ['u1', 'u2', 'u3'].map((id) => memberOf(id, { region: 'us' }))
  const outside = memberOf('o1', { region: 'moon' })
  const quotas = { eu: 3, us: 2 }

  it('has the configured replicas in each region, and none outside', () => {
    const ring = regionalRingOf([...eu, ...us, outside], quotas)
    for (const replicas of replicaSets(ring)) {
      assert.equal(replicas.filter((id) => id.startsWith('e')).length, 3)
      assert.equal(replicas.filter((id) => id.startsWith('u')).length, 2)
      assert.equal(replicas.length, 5)
    }
    assert.equal(ring.preferenceList(0).at(-1), 'o1')
  })

  it('moves nothing in one region when another changes', () => {
    const before = regionalRingOf([...eu, ...us], quotas)
    const added = memberOf('u4', { region: 'us' })
    const after = regionalRingOf([...eu, ...us, added], quotas)
    const inEurope = (ring: Ring): unknown =>
      replicaSets(ring).map((replicas) => replicas.filter((id) => id.startsWith('e')))
    assert.deepEqual(inEurope(after), inEurope(before))
  })

  it('spreads ownership over all regions', () => {
    const ring = regionalRingOf([...eu, ...us], quotas)
    for (const { id } of [...eu, ...us]) {
      const share = ring.owners.filter((owner) => owner === id).length / partitions
      assert.ok(share > 0.8 / 7 && share < 1.2 / 7, `${id} owns ${share}`)
    }
  })

  it('tolerates an empty region', () => {
    const ring = regionalRingOf(eu, quotas)
    for (const replicas of replicaSets(ring)) assert.equal(replicas.length, 3)
  })
})

/** A different arbitrary order of the members for each number. */
function order({ id }: Member, turn: number): number {
  return Buffer.from(hash64(Buffer.from(`${id} ${turn}`))).readUInt32BE()
}
