import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { create } from '@bufbuild/protobuf'
import { DecodeError } from '../../../core/errors.ts'
import { PageSchema } from '../../../proto/gen/anneal/peer/v1/anti_entropy_pb.ts'
import { encodePage, receivePage } from '../../../repair/anti-entropy/column-codec.ts'
import { encodeObject } from '../../../storage/versions/object-codec.ts'
import { keyOf, MemoryReplica, version } from './memory-replica.ts'
import { Pair } from './pair.ts'

const rowCount = 4000

/** Runs a session between a full replica and one that holds the rows that `isHeld` picks by their leaf and number. */
async function repair(
  isHeld: (leaf: number, i: number) => boolean,
  { lacksHere = true, isNewDisk = false } = {}
) {
  const [full, lacking] = [new MemoryReplica(1), new MemoryReplica(1)]
  if (isNewDisk) lacking.standing = 'behind'
  for (let i = 0; i < rowCount; i++) {
    const [key, versions] = [keyOf('b', `key ${i}`), [version('n1')]]
    full.set(key, versions)
    if (isHeld(full.trees.leafOf(key).leaf, i)) lacking.set(key, versions)
  }
  const missing = rowCount - lacking.size
  const pair = lacksHere ? new Pair(lacking, full) : new Pair(full, lacking)
  const { partitions, counters } = await pair.run({ partitions: [0] })
  assert.equal(partitions.get(0)?.verdict, 'equal')
  assert.deepEqual(lacking.roots(), full.roots())
  const shipped = counters.rowsSent + counters.rowsReceived
  return { missing, shipped, compared: counters.leavesCompared }
}

for (const lacksHere of [true, false]) {
  describe(`a replica that lacks rows (${lacksHere ? 'initiator' : 'responder'})`, () => {
    test('continues an interrupted stream where it was, without comparing', async () => {
      const { missing, shipped, compared } = await repair((leaf) => leaf < 384, { lacksHere })
      assert.deepEqual([shipped, compared], [missing, 0])
    })

    test('compares only the subtree in which a stream was interrupted', async () => {
      const { missing, shipped, compared } = await repair((leaf) => leaf < 420, { lacksHere })
      assert.equal(shipped, missing)
      assert.ok(compared > 0 && compared <= 448 - 420, `${compared} leaves were compared`)
    })

    test('ships no row twice if a stream was interrupted at any leaf', async () => {
      for (const end of [1, 5, 70, 1000]) {
        const how = { lacksHere, isNewDisk: lacksHere }
        const { missing, shipped } = await repair((leaf) => leaf < end, how)
        assert.equal(shipped, missing, `at leaf ${end}`)
      }
    })

    test('is streamed although clients have written a few rows to it', async () => {
      const { shipped, compared } = await repair((_, i) => i % 50 === 0, { lacksHere })
      assert.deepEqual([shipped, compared], [rowCount, 0])
    })

    for (const percent of [2, 20, 70]) {
      test(`gets only the missing rows if it lacks ${percent} % of them`, async () => {
        const { missing, shipped } = await repair((_, i) => i % 100 >= percent, { lacksHere })
        assert.equal(shipped, missing)
      })
    }
  })
}

test('a new disk is streamed although it has a fifth of the rows', async () => {
  const { compared } = await repair((_, i) => i % 5 === 0, { isNewDisk: true })
  assert.equal(compared, 0)
})

test('a page with any flipped bit is refused as a whole', async () => {
  const rows = [1, 2].map((i) => ({
    key: keyOf('b', `key ${i}`),
    object: encodeObject([version('n1')], 'whole')
  }))
  const { page, data } = encodePage(rows, 'fill')
  const receive = (bytes: Buffer) =>
    receivePage({ receiveData: async () => bytes }, create(PageSchema, page))
  const intact = Buffer.concat(data)
  assert.equal((await receive(intact)).length, 2)
  for (const [i, byte] of intact.entries()) {
    await assert.rejects(receive(Buffer.from(intact).fill(byte ^ 1, i, i + 1)), DecodeError)
  }
})
