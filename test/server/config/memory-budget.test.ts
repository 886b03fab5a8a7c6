import assert from 'node:assert/strict'
import { test } from 'node:test'
import { defaultMemory, memoryBudget } from '../../../server/config/memory-budget.ts'
import {
  levelOptionsWithin,
  mappedTables,
  staggerFlushes
} from '../../../storage/leveldb/level-options.ts'

const mebi = 1024 * 1024
const gibi = 1024 * mebi
const budgetOf = (memory: number) =>
  memoryBudget({ memory, rowCacheBytes: null, writeBufferBytes: null })

test('the shares of a budget leave room for the program', () => {
  for (const memory of [gibi, 2 * gibi, 3 * gibi, 64 * gibi]) {
    // The lazy part of the heap and the decoded collections lie within the heap's share.
    const { totalBytes, lazyHeapBytes, collectionCacheBytes, ...shares } = budgetOf(memory)
    assert.ok(lazyHeapBytes <= shares.oldHeapBytes)
    assert.ok(collectionCacheBytes <= shares.oldHeapBytes / 8)
    const sum = Object.values(shares).reduce((a, b) => a + b)
    assert.equal(totalBytes, memory)
    assert.ok(sum <= memory - 100 * mebi, `${sum} of ${memory}`)
  }
})

test('the default is half of a container, or an eighth of a machine', () => {
  assert.equal(defaultMemory(64 * gibi, 2 * gibi), gibi)
  assert.equal(defaultMemory(64 * gibi, 0), 8 * gibi)
  assert.equal(defaultMemory(64 * gibi, 2 ** 64), 8 * gibi)
  assert.equal(defaultMemory(2 * gibi, 0), 512 * mebi)
})

test('with 1 GiB, the tables of 10 GB stay open even without spare file descriptors', () => {
  const options = levelOptionsWithin({ ...budgetOf(gibi), workingBytes: 10 * gibi, openFiles: 0 })
  assert.ok(options.maxOpenTables * options.tableBytes > 12 * gibi)
})

test('a small disk gets a write buffer that it can compact', () => {
  const options = levelOptionsWithin({ ...budgetOf(gibi), workingBytes: 24 * mebi, openFiles: 0 })
  assert.equal(options.writeBufferBytes, 2 * mebi)
  assert.equal(options.tableBytes, mebi)
})

test('the held files, the value files and the open tables share the limit on open files', () => {
  const resources = { ...budgetOf(64 * gibi), workingBytes: 100 * gibi, openFiles: 153 }
  const { maxOpenTables, maxHeldFiles, maxValueFiles } = levelOptionsWithin(resources)
  assert.deepEqual([maxOpenTables - mappedTables, maxHeldFiles, maxValueFiles], [39, 76, 38])
})

test('nodes with consecutive numbers have write buffers that differ by at least 3 %', () => {
  const resources = { ...budgetOf(8 * gibi), workingBytes: 100 * gibi, openFiles: 0 }
  const largest = levelOptionsWithin(resources)
  const shareOf = (id: string) =>
    staggerFlushes(largest, id).writeBufferBytes / largest.writeBufferBytes
  for (const pattern of ['n#', 'anneal-#', 'db#.example.org', 'n#-2']) {
    for (let first = 0; first < 8; first++) {
      const ids = [0, 1, 2].map((step) => pattern.replace('#', `${first + step}`))
      const [low = 0, middle = 0, high = 0] = ids.map(shareOf).sort()
      assert.ok(low >= 0.75 && high <= 1, `${ids}`)
      assert.ok(Math.min(middle - low, high - middle) >= 0.03, `${ids}`)
    }
  }
  assert.notEqual(shareOf('n12'), shareOf('n21'))
})
