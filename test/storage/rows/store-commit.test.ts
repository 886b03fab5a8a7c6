import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { setImmediate as nextTick } from 'node:timers/promises'
import { AnnealError } from '../../../core/errors.ts'
import { HeldDatabase } from '../held-database.ts'
import {
  keyOf,
  loaded,
  loadRow,
  loadValues,
  memoryDatabase,
  openStore,
  put,
  rowsUnder,
  valuesOf,
  writeOf
} from '../open-store.ts'

const key = keyOf('key')

async function openHeld(pendingBytesMax = 2 ** 20) {
  const database = new HeldDatabase(await memoryDatabase())
  const opened = await openStore(database, { pendingBytesMax })
  database.holding = true
  return { database, ...opened }
}

/** Like `openHeld`, after the incarnation's first write, whose batch also writes the identity row. */
async function openAfterFirstWrite() {
  const opened = await openHeld()
  put(opened.store, keyOf('first'), writeOf('first'))
  opened.endTick()
  const batch = opened.database.next()
  await batch.release()
  await opened.store.drained()
  return opened
}

/** Notes when promises settle, in order. */
function watch(...promises: Promise<void>[]): string[] {
  const seen: string[] = []
  for (const [index, promise] of promises.entries()) {
    promise.then(
      () => seen.push(`${index} resolved`),
      (error: Error) => seen.push(`${index} rejected: ${error.message}`)
    )
  }
  return seen
}

describe('group commit', () => {
  test('two mutations of a key in one tick see each other and share a batch', async () => {
    const { store, database, endTick, told } = await openHeld()
    const first = put(store, key, writeOf('one'))
    const second = put(store, key, writeOf('two'))
    assert.equal(second.result.versions.length, 2)
    assert.deepEqual(valuesOf(store, key), ['one', 'two'])
    assert.equal(database.held.length, 0, 'nothing is written before the tick ends')
    endTick()
    assert.equal(database.held.length, 1)
    await database.next().release()
    await Promise.all([first.durable, second.durable])
    assert.equal(told.batches.length, 1)
    assert.deepEqual(await loadValues(store, key), ['one', 'two'])
    assert.equal(database.held.length, 0)
  })

  test('durable resolves after the batch is written, and not before', async () => {
    const { store, database, endTick } = await openHeld()
    const settled = watch(put(store, key, writeOf('one')).durable)
    endTick()
    await nextTick()
    assert.deepEqual(settled, [])
    assert.equal((await rowsUnder(database, 'o')).length, 0)
    assert.deepEqual(valuesOf(store, key), ['one'], 'a staged row shadows the database')
    await database.next().release()
    await nextTick()
    assert.deepEqual(settled, ['0 resolved'])
    assert.equal((await rowsUnder(database, 'o')).length, 1)
  })

  test('mutations during a write form the next batch', async () => {
    const { store, database, endTick } = await openHeld()
    const settled = watch(put(store, key, writeOf('one')).durable)
    endTick()
    const later = ['two', 'three', 'four'].map((value) => put(store, keyOf(value), writeOf(value)))
    endTick()
    assert.equal(database.held.length, 1, 'one batch at a time')
    const settledLater = watch(...later.map(({ durable }) => durable))
    await database.next().release()
    await nextTick()
    assert.deepEqual(settled, ['0 resolved'])
    assert.deepEqual(settledLater, [])
    const second = database.next()
    assert.equal(second.operations.length, 6, 'three rows, each with its index entry')
    await second.release()
    await nextTick()
    assert.deepEqual(settledLater, ['0 resolved', '1 resolved', '2 resolved'])
  })

  test('a row staged again while its batch is written stays staged until its own batch', async () => {
    const { store, database, endTick } = await openHeld()
    put(store, key, writeOf('one'))
    endTick()
    put(store, key, writeOf('two'))
    await database.next().release()
    await nextTick()
    assert.deepEqual(valuesOf(store, key), ['one', 'two'])
    await database.next().release()
    await store.drained()
    assert.deepEqual(await loadValues(store, key), ['one', 'two'])
  })

  test('a removed row is gone at once, and from the database with its batch', async () => {
    const { store, database, endTick } = await openHeld()
    put(store, key, writeOf('one'))
    endTick()
    await database.next().release()
    const removed = await loaded(store, key, () =>
      store.mutate(key, () => ({
        next: { versions: [], localActor: null },
        result: 'handed off'
      }))
    )
    assert.equal(removed.result, 'handed off')
    assert.equal(removed.row, null)
    assert.equal(await loadRow(store, key), null)
    endTick()
    await database.next().release()
    await removed.durable
    assert.equal(await loadRow(store, key), null)
    assert.equal((await rowsUnder(database, 'o')).length, 0)
  })

  test('a mutation that changes nothing waits for the row that it read', async () => {
    const { store, database, endTick } = await openAfterFirstWrite()
    put(store, key, writeOf('one'))
    const settled = watch(store.mutate(key, () => ({ next: null, result: null })).durable)
    endTick()
    await nextTick()
    assert.deepEqual(settled, [])
    const batch = database.next()
    assert.equal(batch.operations.length, 2, 'one row and its index entry')
    await batch.release()
    await nextTick()
    assert.deepEqual(settled, ['0 resolved'])
  })

  test('an error of `change` propagates and changes nothing', async () => {
    const { store, database, endTick } = await openAfterFirstWrite()
    put(store, key, writeOf('one'))
    assert.throws(
      () =>
        store.mutate(key, () => {
          throw new RangeError('mine')
        }),
      RangeError
    )
    assert.deepEqual(valuesOf(store, key), ['one'])
    endTick()
    assert.equal(database.next().operations.length, 2, 'one row and its index entry')
  })
})

describe('a batch that fails', () => {
  for (const reason of [
    'Corruption: corrupted compressed block contents',
    'IO error: /data/n1/db/000032.ldb: Invalid argument',
    'IO error: /data/n1/db/000032.ldb: No such file or directory'
  ]) {
    test(`says that files are damaged where the database says ${reason}`, async () => {
      const { store, database, endTick } = await openHeld()
      const settled = watch(put(store, key, writeOf('one')).durable)
      endTick()
      database.next().fail(new Error(reason))
      await nextTick()
      assert.match(
        settled.join(),
        /files are damaged: .*sets its database aside.*anneal salvage.*move the data directory away/
      )
    })
  }

  test('rejects all waiters, stops the store once, and is not retried', async () => {
    const { store, database, endTick, told } = await openHeld()
    const writing = put(store, key, writeOf('one')).durable
    endTick()
    const gathering = put(store, key, writeOf('two')).durable
    const meta = store.writeMeta('name', Buffer.from('content'))
    const settled = watch(writing, gathering, meta)
    database.next().fail(new Error('EIO: i/o error, fdatasync'))
    await nextTick()
    assert.equal(settled.length, 3)
    for (const outcome of settled) assert.match(outcome, /rejected: .*fdatasync.*Check the disk/)
    assert.equal(told.failures.length, 1)
    endTick()
    await nextTick()
    assert.equal(database.held.length, 0, 'nothing is written any more')
  })

  test('leaves a store that refuses everything', async () => {
    const { store, database, endTick, told } = await openHeld()
    put(store, key, writeOf('one'))
    endTick()
    database.next().fail(new Error('EIO'))
    await nextTick()
    const failure = (error: unknown) => error instanceof AnnealError && error === told.failures[0]
    assert.throws(() => put(store, key, writeOf('two')), failure)
    assert.throws(() => store.read(key), failure)
    await assert.rejects(async () => store.writeMeta('name', Buffer.of()), failure)
    await assert.rejects(store.drained(), failure)
    await store.close()
    assert.ok(database.closed)
    assert.equal(database.held.length, 0, 'no mark of a clean stop')
    assert.equal(told.failures.length, 1)
  })
})

test('writes that outrun the disk are refused as overloaded, and taken again later', async () => {
  const { store, database, endTick } = await openHeld(10_000)
  let taken = 0
  const write = () => put(store, keyOf(`${taken}`), writeOf('x'.repeat(1000)))
  assert.throws(
    () => {
      for (; taken < 100; taken++) write()
    },
    (error) => error instanceof AnnealError && error.code === 'overloaded'
  )
  assert.ok(taken > 5 && taken < 11, `${taken} writes were accepted`)
  assert.ok(store.pendingBytes >= 10_000)
  assert.equal(store.read(keyOf('99')), null, 'reads still work')
  endTick()
  await database.next().release()
  await store.drained()
  assert.equal(store.pendingBytes, 0)
  write()
})

test('meta rows round-trip, and a damaged one counts as missing', async () => {
  const { store, database, settle } = await openHeld()
  database.holding = false
  const kept = store.writeMeta('name', Buffer.from('content'))
  await settle()
  await kept
  assert.deepEqual(store.readMeta('name'), Buffer.from('content'))
  assert.equal(store.readMeta('other'), null)
  const rowKey = Buffer.from('mname')
  await database.batch([{ type: 'put', key: rowKey, value: Buffer.alloc(20, 1) }])
  assert.equal((await openStore(database)).store.readMeta('name'), null)
})
