import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { keyOf, MemoryReplica, version } from './memory-replica.ts'
import { Pair } from './pair.ts'

const lost = keyOf('b', 'its value cannot be read')

/** Returns replicas of which only one holds a row. For `stream`, the other is empty. */
function twoSides(way: 'fetch' | 'stream', heldHere: boolean) {
  const ours = new MemoryReplica(1)
  const theirs = new MemoryReplica(1)
  if (way === 'fetch') {
    for (const i of [1, 2, 3]) {
      const same = [version('x')]
      for (const side of [ours, theirs]) side.set(keyOf('b', `key ${i}`), same)
    }
  }
  const [holder, other] = heldHere ? [ours, theirs] : [theirs, ours]
  holder.set(lost, [version('n2')])
  return { ours, theirs, holder, other, pair: new Pair(ours, theirs) }
}

/** Makes the first `times` reads of the row fail. */
function keepBack(side: MemoryReplica, times: number): void {
  let left = times
  const { readRows, slice } = side
  const isKept = () => left-- > 0
  side.readRows = async (wanted) =>
    isKept() ? wanted.map(() => null) : readRows.call(side, wanted)
  side.slice = async (request) => (isKept() ? { rows: [], next: null } : slice.call(side, request))
}

for (const way of ['fetch', 'stream'] as const) {
  for (const heldHere of [true, false]) {
    describe(`a listed row that is not transferred (${way}, held ${heldHere ? 'here' : 'there'})`, () => {
      test('is requested again', async () => {
        const { ours, theirs, holder, pair } = twoSides(way, heldHere)
        keepBack(holder, 1)
        const { partitions } = await pair.run({ partitions: [0] })
        assert.equal(partitions.get(0)?.verdict, 'equal')
        assert.deepEqual(ours.roots(), theirs.roots())
        assert.equal(ours.proofs.length, 1)
      })

      test('keeps its partition from counting as equal', async () => {
        const { ours, theirs, holder, other, pair } = twoSides(way, heldHere)
        keepBack(holder, Number.POSITIVE_INFINITY)
        const { end, partitions } = await pair.run({ partitions: [0] })
        assert.equal(end, 'done')
        assert.equal(other.get(lost).length, 0)
        assert.equal(partitions.get(0)?.verdict, 'differs')
        assert.match(partitions.get(0)?.reason ?? '', /read|did not send/)
        assert.equal(ours.proofs.length + theirs.proofs.length, 0)
        assert.equal(pair.ourLocks.held + pair.theirLocks.held, 0)
      })
    })
  }
}

for (const keptHere of [true, false]) {
  const where = keptHere ? 'here' : 'there'
  test(`a stream of only collectable rows ends equal (kept ${where})`, async () => {
    const ours = new MemoryReplica(1)
    const theirs = new MemoryReplica(1)
    for (const side of [ours, theirs]) {
      side.watermark = 'bb'.repeat(8)
      side.contents.set(`watermark ${side.watermark}`, Buffer.from('w'))
      side.covered = () => true
    }
    const holder = keptHere ? ours : theirs
    holder.set(lost, [version('n1', [], { tombstone: true })])
    const { partitions, counters } = await new Pair(ours, theirs).run({ partitions: [0] })
    assert.equal(partitions.get(0)?.verdict, 'equal')
    assert.equal(counters.rowsSent + counters.rowsReceived + counters.differences, 0)
    assert.equal(ours.proofs.length, 1)
  })
}
