import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { DecodeError } from '../../../core/errors.ts'
import type { PreparedProof } from '../../../repair/anti-entropy/session-ports.ts'
import { makePair } from '../../../repair/tombstones/replica-proofs.ts'
import {
  nameOfTable,
  packTable,
  type ReportTable
} from '../../../repair/tombstones/report-table.ts'
import { WatermarkFacts } from '../../../repair/tombstones/watermark-facts.ts'
import { Watermarks } from '../../../repair/tombstones/watermarks.ts'
import { makeActor } from '../../../storage/versions/version-vector.ts'

const partitions = [0, 1, 2]
const actor = makeActor('incarn.1', 1)
const tableOf = (upTo: number): ReportTable =>
  new Map([['incarn.1', { member: 'n1', upTo, lower: new Map() }]])

function node(selfId: string) {
  const watermarks = new Watermarks({
    isLiving: () => true,
    isChanging: () => false,
    isRingUnknown: () => false,
    selfId,
    partitions: partitions.length,
    replicasOf: () => ['n1', 'n2', 'n3'],
    onChange: () => {},
    countedRegionOf: () => '',
    onInSync() {},
    flush() {}
  })
  return { watermarks, facts: new WatermarkFacts(watermarks) }
}

/** Offers the facts of `from` to `to`, and transfers the unknown ones. */
function tell(
  from: ReturnType<typeof node>,
  to: ReturnType<typeof node>,
  fromId: string,
  toId: string
) {
  const offers = from.facts.offers(partitions, toId)
  const unknown = offers.filter((offer) => !to.facts.knows(offer))
  for (const offer of unknown) {
    const content = from.facts.fact(offer.kind, offer.name)
    assert.ok(content !== null, `${fromId} offers what it has`)
    to.facts.learn(offer, content)
  }
  return { offers, unknown }
}

test('a session whose table was evicted fails to prepare its proof', () => {
  const { facts } = node('n1')
  const [begun] = facts.offers(partitions, 'n2')
  assert.equal(begun?.kind, 'table')
  for (let upTo = 1; upTo <= 64; upTo++) {
    const table = tableOf(upTo)
    facts.learn({ kind: 'table', name: nameOfTable(table), partitions }, packTable(table))
  }
  const note = { peer: 'n2', isOneWay: false, partitions, table: begun?.name ?? '' }
  assert.throws(() => facts.prepareProof(note), /took too long/)
})

test('a watermark is new to a peer until a session has offered it', () => {
  const { facts, watermarks } = node('n1')
  facts.offers(partitions, 'n2')
  assert.equal(facts.hasNewWatermark('n2', 0), false)
  watermarks.hearProof({ pair: makePair('n2', 'n3'), table: tableOf(9), partitions })
  for (const peer of ['n2', 'n3']) watermarks.noteProof([0], peer, tableOf(9))
  assert.equal(facts.hasNewWatermark('n2', 0), true)
  assert.equal(facts.hasNewWatermark('n2', 1), false)
  facts.offers(partitions, 'n2')
  assert.equal(facts.hasNewWatermark('n2', 0), false)
  assert.equal(facts.hasNewWatermark('n3', 0), true)
})

test('a long session keeps its table on both sides while it prepares proofs', () => {
  const [n1, n2] = [node('n1'), node('n2')]
  const [begun] = tell(n1, n2, 'n1', 'n2').offers
  assert.ok(begun)
  const note: PreparedProof = { peer: 'n2', isOneWay: false, partitions, table: begun.name }
  for (let upTo = 1; upTo <= 200; upTo++) {
    const table = tableOf(upTo)
    for (const { facts } of [n1, n2]) {
      facts.learn({ kind: 'table', name: nameOfTable(table), partitions }, packTable(table))
    }
    if (upTo % 40 > 0) continue
    assert.deepEqual(n1.facts.prepareProof(note), partitions)
    assert.equal(n2.facts.knows(begun), true, `after ${upTo} others`)
  }
})

describe('after a membership change', () => {
  /** n1 has proven both of its pairs. Only n2 may have heard of the third, and so have a watermark. */
  function afterChange() {
    const n1 = node('n1')
    n1.watermarks.reports.learn(tableOf(9))
    for (const peer of ['n2', 'n3']) n1.watermarks.noteProof(partitions, peer, tableOf(9))
    n1.watermarks.endEpoch(() => true)
    return n1
  }

  function isBehind({ watermarks }: ReturnType<typeof node>, upTo: number): boolean {
    watermarks.ofPeers.hear(0, new Map([['incarn.1', upTo]]))
    return watermarks.ofPeers.isBehind(0)
  }

  test('a replica is not behind a watermark that is based on its dropped proofs', () => {
    const n1 = afterChange()
    assert.deepEqual([isBehind(n1, 9), isBehind(n1, 10)], [false, true])
  })

  test('nor is a new replica that it has filled', () => {
    const n3 = node('n3')
    const { offers } = tell(afterChange(), n3, 'n1', 'n3')
    const table = offers.find(({ kind }) => kind === 'table')?.name ?? ''
    n3.facts.noteProof({ peer: 'n1', isOneWay: false, partitions, table, watermarks: offers })
    assert.deepEqual([isBehind(n3, 9), isBehind(n3, 10)], [false, true])
  })
})

describe('a fact in a session', () => {
  test('lets the third replica conclude, and is not sent again', () => {
    const [n1, n3] = [node('n1'), node('n3')]
    n1.watermarks.reports.learn(tableOf(9))
    n1.watermarks.noteProof(partitions, 'n2', tableOf(9))
    n3.watermarks.noteProof(partitions, 'n2', tableOf(8))
    const { offers, unknown } = tell(n1, n3, 'n1', 'n3')
    assert.deepEqual(
      unknown.map(({ kind }) => kind),
      ['table', 'proofs']
    )
    const table = offers.find(({ kind }) => kind === 'table')?.name ?? ''
    assert.equal(n3.facts.isReported(table, 0, { actor, counter: 9 }), true)
    assert.equal(n3.facts.isReported(table, 0, { actor, counter: 10 }), false)
    n3.facts.noteProof({ peer: 'n1', isOneWay: false, partitions, table, watermarks: [] })
    assert.equal(n3.watermarks.atOrBelow(2, { actor, counter: 8 }), true)
    assert.equal(n3.watermarks.atOrBelow(2, { actor, counter: 9 }), false)
    assert.deepEqual(tell(n1, n3, 'n1', 'n3').unknown, [])
  })

  test('proves nothing if damage was found during the session', () => {
    const n1 = node('n1')
    n1.watermarks.reports.learn(tableOf(9))
    const note = () => {
      const [offer] = n1.facts.offers(partitions, 'n2')
      return { peer: 'n2', isOneWay: false, partitions, table: offer?.name ?? '', watermarks: [] }
    }
    const begun = note()
    n1.watermarks.markDamaged(1)
    const sound = partitions.filter((partition) => partition !== 1)
    assert.deepEqual(n1.facts.prepareProof(begun), sound, 'nor may the peer note it')
    n1.facts.noteProof(begun)
    const proofsOf = (partition: number) => n1.watermarks.proofsFor('n3', partition)
    assert.equal(proofsOf(0).length, 1)
    assert.equal(proofsOf(1).length, 0)
    n1.facts.noteProof(note())
    assert.equal(proofsOf(1).length, 1)
  })

  test('lets an equal partition join the watermark that was named, and only that partition', () => {
    const [n1, n3] = [node('n1'), node('n3')]
    n1.watermarks.noteProof(partitions, 'n2', tableOf(9))
    n1.watermarks.noteProof(partitions, 'n3', tableOf(9))
    n1.watermarks.hearProof({ pair: makePair('n2', 'n3'), table: tableOf(9), partitions })
    const { offers } = tell(n1, n3, 'n1', 'n3')
    assert.equal(n3.watermarks.ofPeers.isBehind(1), true)
    const table = offers.find(({ kind }) => kind === 'table')?.name ?? ''
    n3.facts.noteProof({ peer: 'n1', isOneWay: false, partitions: [1], table, watermarks: offers })
    assert.equal(n3.watermarks.ofPeers.isBehind(1), false)
    assert.equal(n3.watermarks.atOrBelow(1, { actor, counter: 9 }), true)
    assert.equal(n3.watermarks.ofPeers.isBehind(0), true)
  })

  test('retains no larger buffer in the cache', () => {
    const [n1, n3] = [node('n1'), node('n3')]
    n1.watermarks.noteProof(partitions, 'n2', tableOf(9))
    const { offers } = tell(n1, n3, 'n1', 'n3')
    const name = offers.find(({ kind }) => kind === 'proofs')?.name ?? ''
    for (const { facts } of [n1, n3]) {
      const kept = facts.fact('proofs', name)
      assert.equal(kept?.buffer.byteLength, kept?.length ?? 0)
    }
  })

  test('is refused under another name', () => {
    const [n1, n3] = [node('n1'), node('n3')]
    n1.watermarks.reports.learn(tableOf(9))
    const [offer] = n1.facts.offers(partitions, 'n3')
    assert.ok(offer !== undefined)
    const content = n1.facts.fact(offer.kind, offer.name) ?? new Uint8Array()
    const forged = { ...offer, name: '0000000000000000' }
    assert.throws(() => n3.facts.learn(forged, content), DecodeError)
  })
})
