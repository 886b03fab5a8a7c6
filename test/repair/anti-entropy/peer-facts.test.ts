import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { create } from '@bufbuild/protobuf'
import {
  FactKind,
  FactSchema,
  RootsRequestSchema
} from '../../../proto/gen/anneal/peer/v1/anti_entropy_pb.ts'
import { encodeOffers, PeerFacts } from '../../../repair/anti-entropy/peer-facts.ts'
import type { FactOffer } from '../../../repair/anti-entropy/session-ports.ts'
import { MemoryReplica } from './memory-replica.ts'
import { Pair } from './pair.ts'

const name = (n: number) => n.toString(16).padStart(16, '0')
const content = Buffer.from('w')
const openWith = (offers: readonly FactOffer[]) =>
  create(RootsRequestSchema, { offers: encodeOffers(offers) })
const fact = (n: number, kind: FactKind = FactKind.WATERMARK) =>
  create(FactSchema, { kind, name: BigInt(n), content })

describe('a fact that the peer offers', () => {
  test('is learned once, for all partitions that it was offered for', () => {
    const side = new MemoryReplica()
    const facts = new PeerFacts(side)
    const offer = (n: number, partitions: readonly number[]): FactOffer => ({
      kind: 'watermark',
      name: name(n),
      partitions
    })
    facts.opened(openWith([offer(1, [0, 1]), offer(2, [2]), offer(1, [5]), offer(1, [])]), 0)
    facts.learn([fact(1), fact(1), fact(3), fact(1, FactKind.TABLE)])
    assert.deepEqual(side.learned, [offer(1, [0, 1, 5])])
    assert.deepEqual(
      [0, 2, 3, 5].map((partition) => facts.absenceIn(partition).watermark),
      [name(1), name(2), null, name(1)]
    )
  })

  test('remains valid for the partitions that no newer offer names', () => {
    const facts = new PeerFacts(new MemoryReplica())
    facts.opened(openWith([{ kind: 'watermark', name: name(1), partitions: [0, 1, 2] }]), 0)
    facts.opened(openWith([{ kind: 'watermark', name: name(2), partitions: [1] }]), 0)
    assert.deepEqual(
      [0, 1, 2].map((partition) => facts.absenceIn(partition).watermark),
      [name(1), name(2), name(1)]
    )
  })

  test('is withdrawn if the peer opens the partition again without it', () => {
    const facts = new PeerFacts(new MemoryReplica())
    const offer = (kind: FactOffer['kind'], partitions: number[]) => ({
      kind,
      name: name(1),
      partitions
    })
    const kinds = ['table', 'floor'] as const
    facts.opened(openWith(kinds.map((kind) => offer(kind, [0, 1]))), 0)
    // The first pass has shown the peer that it has lost rows of partition 1.
    facts.opened(openWith([offer('table', [1])]), 0)
    assert.deepEqual(facts.watermarks, [offer('floor', [0])])
  })

  test('is rejected if the offers name more partitions than any cluster has', () => {
    const offers = [1, 2, 3].map((n) => ({ ...fact(n), partitionRanges: [0, 65_536] }))
    const facts = new PeerFacts(new MemoryReplica())
    assert.throws(
      () => facts.opened(create(RootsRequestSchema, { offers }), 0),
      /too many partitions/
    )
  })

  test('is also learned once by the initiator', async () => {
    const ours = new MemoryReplica()
    const theirs = new MemoryReplica()
    theirs.contents.set(`watermark ${name(1)}`, content)
    theirs.offers = (partitions) =>
      partitions.map((partition) => ({
        kind: 'watermark',
        name: name(1),
        partitions: [partition]
      }))
    const partitions = Array.from({ length: 16 }, (_, p) => p)
    await new Pair(ours, theirs).run({ partitions })
    assert.deepEqual(ours.learned, [{ kind: 'watermark', name: name(1), partitions }])
  })
})
