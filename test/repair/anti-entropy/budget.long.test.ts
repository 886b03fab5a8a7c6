import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { leavesPerPartition } from '../../../core/limits.ts'
import { BulkReplica, Population } from './bulk-replica.ts'
import { Pair } from './pair.ts'

const partitionCount = 256
const million = new Population(1_000_000, partitionCount)

/** Spreads `spread` stale keys over all partitions, and repairs the first `count` of those. */
async function repair(
  population: Population,
  spread: number,
  staleIsOurs: boolean,
  count = partitionCount
) {
  const ours = new BulkReplica(population, 1)
  const theirs = new BulkReplica(population, 1)
  const behind = staleIsOurs ? ours : theirs
  const step = Math.floor(population.size / Math.max(1, spread))
  const keys = population.members.subarray(0, population.leafStarts[count * leavesPerPartition])
  const staleKeys = keys.filter((i) => i % step === 0 && i / step < spread)
  for (const i of staleKeys) behind.generations[i] = 0
  const stale = staleKeys.length
  const pair = new Pair(ours, theirs)
  const partitions = Array.from({ length: count }, (_, p) => p)
  const outcome = await pair.run({ partitions })
  assert.equal(outcome.end, 'done', outcome.reason)
  for (const { verdict, reason } of outcome.partitions.values())
    assert.equal(verdict, 'equal', reason)
  assert.ok(ours.generations.every((generation) => generation === 1))
  assert.ok(theirs.generations.every((generation) => generation === 1))
  const { counters } = outcome
  assert.equal(counters.differences, stale)
  assert.equal(counters.rowsSent + counters.rowsReceived, stale)
  const dataBytes = counters.dataBytesSent + counters.dataBytesReceived
  assert.ok(pair.bytes <= counters.indexBytes + dataBytes, 'no byte is left out of the count')
  return { ...counters, dataBytes }
}

describe('of 1,000,000 keys in 256 partitions', () => {
  test('none differ: at most 8 KB', async () => {
    const { indexBytes, roundTrips } = await repair(million, 0, true)
    assert.ok(indexBytes <= 8 * 1024, `${indexBytes} bytes`)
    assert.equal(roundTrips, 2)
  })

  for (const staleIsOurs of [true, false]) {
    const side = staleIsOurs ? 'on the initiator' : 'on the responder'
    test(`3 are stale ${side}: at most 16 KB of index and 5 round trips`, async () => {
      const { indexBytes, roundTrips } = await repair(million, 3, staleIsOurs)
      assert.ok(indexBytes <= 16 * 1024, `${indexBytes} bytes`)
      assert.ok(roundTrips <= 5, `${roundTrips} round trips`)
    })

    test(`1,000 are stale ${side}: at most 1 KB of index for each`, async () => {
      const { indexBytes } = await repair(million, 1000, staleIsOurs)
      assert.ok(indexBytes <= 1000 * 1024, `${indexBytes} bytes`)
    })
  }
})

// Fetching a row costs more index bytes than shipping it.
test('a tenth of the keys of 32 partitions is stale on the initiator: the index is at most a fifth of the rows', async () => {
  const { indexBytes, dataBytes } = await repair(million, 100_000, true, 32)
  assert.ok(indexBytes <= dataBytes / 5, `${indexBytes} of ${dataBytes} bytes`)
})
