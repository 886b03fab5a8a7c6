import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import fc from 'fast-check'
import { DecodeError } from '../../../core/errors.ts'
import {
  areDifferentClusters,
  clusterIdsMax,
  mergeClusterIds,
  validateClusterIds
} from '../../../server/cluster/cluster-identity.ts'
import type { ClusterMetadata } from '../../../server/cluster/cluster-metadata.ts'
import { emptyMetadata } from '../../../server/cluster/cluster-metadata.ts'
import { learnFromPeer } from '../../../server/cluster/learn-from-peer.ts'
import { documents, memberOf } from '../../ring/arbitraries.ts'

const idOf = (number: number) => number.toString(16).padStart(32, '0')

/** The metadata of a node that has started with an empty directory. */
function founderOf(number: number): ClusterMetadata {
  const member = memberOf(`n${number}`)
  return {
    ...emptyMetadata,
    members: new Map([[member.id, member]]),
    ids: [idOf(number)]
  }
}

describe('the ids of a cluster', () => {
  const many = fc.uniqueArray(fc.nat({ max: 4 * clusterIdsMax }), { maxLength: clusterIdsMax })
  const idLists = many.map((numbers) => numbers.map(idOf).sort())

  it('merge in any order and stay within the limit', () => {
    fc.assert(
      fc.property(idLists, idLists, idLists, (a, b, c) => {
        const merged = mergeClusterIds(mergeClusterIds(a, b), c)
        assert.deepEqual(merged, mergeClusterIds(mergeClusterIds(c, b), a))
        assert.equal(mergeClusterIds(merged, b), merged)
        validateClusterIds(merged)
      })
    )
  })

  it('are refused if malformed', () => {
    const wrong = [[idOf(2), idOf(1)], [idOf(1), idOf(1)], ['x'], [idOf(1).toUpperCase(), 'A']]
    const tooMany = Array.from({ length: clusterIdsMax + 1 }, (_, number) => idOf(number))
    for (const ids of [...wrong, tooMany])
      assert.throws(() => validateClusterIds(ids), DecodeError, ids.join())
  })
})

describe('learning from a peer', () => {
  it('fails if the two hold data of different clusters', () => {
    fc.assert(
      fc.property(documents, documents, (ours, theirs) => {
        assert.equal(learnFromPeer(ours, theirs) === null, areDifferentClusters(ours, theirs))
        assert.equal(areDifferentClusters(ours, theirs), areDifferentClusters(theirs, ours))
      })
    )
  })

  it('makes an empty node adopt the metadata of a cluster with data', () => {
    const ours = founderOf(1)
    const theirs = { ...founderOf(2), sealed: true }
    assert.equal(learnFromPeer(ours, theirs), theirs)
    assert.equal(learnFromPeer(theirs, ours), theirs)
  })

  it('never takes the members of an empty founder', () => {
    const founder = founderOf(2)
    const met = { ...founderOf(1), sealed: true, ids: [...founderOf(1).ids, ...founder.ids] }
    assert.equal(learnFromPeer(met, founder), met)
    assert.equal(learnFromPeer(founder, met), met)
  })

  it('makes one cluster of founders that are linked, whenever the first writes come', () => {
    const founders = 5
    const node = fc.nat({ max: founders - 1 })
    const pairs = Array.from(held(founders).keys()).flatMap((a) =>
      Array.from({ length: a }, (_, b) => [a, b] as const)
    )
    const heardFirst = fc.array(fc.boolean(), { minLength: pairs.length, maxLength: pairs.length })
    const steps = fc.array(fc.tuple(node, node), { maxLength: 40 })
    fc.assert(
      fc.property(heardFirst, steps, (first, exchanges) => {
        const documents = held(founders)
        const at = (number: number) => documents[number] ?? assert.fail()
        const tell = (from: number, to: number) => {
          documents[to] = learnFromPeer(at(to), at(from)) ?? assert.fail(`${from} and ${to} part`)
        }
        // A ready node has dialed all others, so in each pair one knows the other before the first write.
        for (const [index, [a, b]] of pairs.entries()) {
          const [from, to] = first[index] ? [a, b] : [b, a]
          documents[to] = { ...at(to), ids: mergeClusterIds(at(to).ids, founderOf(from).ids) }
        }
        // A step from a node to itself is a write.
        for (const [from, to] of exchanges) {
          if (from === to) documents[to] = { ...at(to), sealed: true }
          else tell(from, to)
        }
      }),
      { numRuns: 1000 }
    )
  })
})

function held(founders: number): ClusterMetadata[] {
  return Array.from({ length: founders }, (_, number) => founderOf(number))
}
