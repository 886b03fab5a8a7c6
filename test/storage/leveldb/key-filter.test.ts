import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import fc from 'fast-check'
import { tokenOf } from '../../../ring/token.ts'
import { withKeyFilter } from '../../../storage/leveldb/key-filter.ts'
import type { DatabaseOperation } from '../../../storage/rows/database.ts'
import { makeObjectKey, metaRowKey } from '../../../storage/rows/keys.ts'
import { lawRuns } from '../../core/law-runs.ts'
import { counted } from '../counted-database.ts'
import { memoryDatabase } from '../open-store.ts'

function rowKey(number: number): Buffer {
  const [bucket, key] = [Buffer.from('b'), Buffer.from(`key-${number}`)]
  return makeObjectKey(tokenOf(bucket, key), bucket, key).row
}
const putOf = (key: Buffer): DatabaseOperation => ({ type: 'put', key, value: key })

const operation = fc.record({ isPut: fc.boolean(), number: fc.nat(30) })

describe('a database that knows which rows were never written', () => {
  test('answers as the database without it', async () => {
    await fc.assert(
      fc.asyncProperty(
        fc.integer({ min: 0, max: 16 }),
        fc.array(fc.array(operation, { maxLength: 5 }), { maxLength: 20 }),
        async (bytes, batches) => {
          const plain = await memoryDatabase()
          const filtered = await withKeyFilter(plain, bytes)
          for (const batch of batches) {
            const operations = batch.map(({ isPut, number }) =>
              isPut ? putOf(rowKey(number)) : { type: 'del' as const, key: rowKey(number) }
            )
            await filtered.batch(operations, { sync: true })
            for (let number = 0; number <= 30; number++) {
              assert.deepEqual(filtered.getSync(rowKey(number)), plain.getSync(rowKey(number)))
            }
          }
          await filtered.close()
        }
      ),
      lawRuns(50)
    )
  })

  test('asks the database for objects that were written, and for rows of other kinds', async () => {
    const { database, asked } = await counted()
    const filtered = await withKeyFilter(database, 64 * 1024)
    await filtered.batch([putOf(rowKey(1))], { sync: true })
    for (let number = 0; number < 100; number++) filtered.getSync(rowKey(number))
    filtered.getSync(metaRowKey('name'))
    assert.deepEqual(asked, { rows: 1, others: 1 })
  })

  test('knows nothing of a database that held an object before', async () => {
    const { database, asked } = await counted()
    await database.batch([putOf(rowKey(1)), putOf(rowKey(2))], { sync: true })
    const filtered = await withKeyFilter(database, 64 * 1024)
    assert.deepEqual(filtered.getSync(rowKey(1)), rowKey(1))
    assert.equal(filtered.getSync(rowKey(3)), undefined)
    assert.equal(asked.rows, 2)
  })
})
