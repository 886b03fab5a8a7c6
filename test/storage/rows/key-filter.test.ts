import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import fc from 'fast-check'
import { keyOf } from '../../../server/replica/object-key.ts'
import { withKeyFilter } from '../../../storage/rows/key-filter.ts'
import { lawRuns } from '../../core/law-runs.ts'
import { counted } from '../counted-database.ts'
import { memoryDatabase, openStore, put, valuesOf, writeOf } from '../open-store.ts'

const keyNumbered = (number: number) => keyOf(Buffer.from('b'), Buffer.from(`key-${number}`))
const putOf = (key: Buffer) => ({ type: 'put', key, value: key }) as const
const keyFilterBytes = 64 * 1024
const keys = 30

describe('a key filter', () => {
  test('never changes an answer', async () => {
    const operation = fc.tuple(fc.boolean(), fc.nat(keys)).map(([isPut, number]) => {
      const key = keyNumbered(number).row
      return isPut ? putOf(key) : ({ type: 'del', key } as const)
    })
    const batches = fc.array(fc.array(operation, { maxLength: 5 }), { maxLength: 20 })
    const law = fc.asyncProperty(fc.nat(16), batches, async (bytes, batches) => {
      const plain = await memoryDatabase()
      const filtered = withKeyFilter(plain, bytes)
      for (const batch of batches) {
        await filtered.batch(batch, { sync: true })
        for (let number = 0; number <= keys; number++) {
          const { row } = keyNumbered(number)
          assert.deepEqual(filtered.getSync(row), plain.getSync(row))
        }
      }
    })
    await fc.assert(law, lawRuns(50))
  })

  test('hides no row once damage is found', async () => {
    const plain = await memoryDatabase()
    const filtered = withKeyFilter(plain, keyFilterBytes)
    const { row } = keyNumbered(1)
    await plain.batch([putOf(row)], { sync: true })
    filtered.forgetCached?.()
    assert.deepEqual(filtered.getSync(row), row)
  })

  test('spares a new store its lookups, and hides nothing after a restart', async () => {
    const { database, asked } = await counted()
    const first = await openStore(database, { keyFilterBytes })
    put(first.store, keyNumbered(1), writeOf('one'))
    await first.settle()
    for (let number = 2; number < 100; number++) first.store.read(keyNumbered(number))
    assert.equal(asked.rows, 0)
    const { store } = await openStore(database, { keyFilterBytes })
    assert.deepEqual(valuesOf(store, keyNumbered(1)), ['one'])
  })
})
