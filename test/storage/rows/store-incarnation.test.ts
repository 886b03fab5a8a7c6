import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { setImmediate as nextTick } from 'node:timers/promises'
import type { Database } from '../../../storage/rows/database.ts'
import { metaRowKey } from '../../../storage/rows/keys.ts'
import { decodeSealed } from '../../../storage/rows/row-codec.ts'
import { decodeIdentity, type Identity } from '../../../storage/versions/dot-generator.ts'
import { contextOf, type Versions } from '../../../storage/versions/version.ts'
import { isOfIncarnation, makeActor } from '../../../storage/versions/version-vector.ts'
import { HeldDatabase } from '../held-database.ts'
import {
  bytesOf,
  keyOf,
  loadAndPut,
  loadRow,
  memoryDatabase,
  newRow,
  openStore,
  put,
  writeOf
} from '../open-store.ts'

const key = keyOf('key')
const identityKey = metaRowKey('identity')

async function identityOn(database: Database): Promise<Identity> {
  const row = await bytesOf(database, identityKey)
  return decodeIdentity(decodeSealed(identityKey, row))
}

/** A database that survives being closed, as the files of a real one do. */
async function lastingDatabase(): Promise<Database> {
  return { ...(await memoryDatabase()), close: async () => {} }
}

describe('an incarnation', () => {
  test('is on disk, synced, before the store is open', async () => {
    const held = new HeldDatabase(await memoryDatabase())
    held.holding = true
    let opened = false
    const opening = openStore(held).then((result) => {
      opened = true
      return result
    })
    await nextTick()
    assert.equal(opened, false)
    const batch = held.next()
    await batch.release()
    const { store } = await opening
    assert.equal((await identityOn(held)).incarnation, store.dotGenerator.incarnation)
    assert.equal((await identityOn(held)).clean, false)
  })

  test('ends even at a clean stop, because the disk may be an old copy', async () => {
    const database = await lastingDatabase()
    const first = await openStore(database)
    put(first.store, key, writeOf('one'))
    await first.settle()
    await first.store.close()
    assert.equal((await identityOn(database)).clean, true)

    const { store } = await openStore(database)
    assert.notEqual(store.dotGenerator.incarnation, first.store.dotGenerator.incarnation)
    assert.deepEqual((await identityOn(database)).writers, [first.store.dotGenerator.incarnation])
    assert.equal((await identityOn(database)).clean, false, 'running: a crash now is no clean stop')
  })

  test('ends with anything but a clean stop', async () => {
    const database = await lastingDatabase()
    const first = await openStore(database)
    put(first.store, key, writeOf('one'))
    await first.settle()
    const { store } = await openStore(database)
    assert.notEqual(store.dotGenerator.incarnation, first.store.dotGenerator.incarnation)
    assert.deepEqual((await identityOn(database)).writers, [first.store.dotGenerator.incarnation])
    const { dot } = (await loadAndPut(store, key, writeOf('two'))).result.version
    assert.ok(isOfIncarnation(dot.actor, store.dotGenerator.incarnation))
  })

  test('ends if the identity row is damaged', async () => {
    const database = await lastingDatabase()
    const first = await openStore(database)
    await first.store.close()
    const row = await bytesOf(database, identityKey)
    row.writeUInt8(row.readUInt8(12) ^ 1, 12)
    await database.batch([{ type: 'put', key: identityKey, value: row }])
    const { store } = await openStore(database)
    assert.notEqual(store.dotGenerator.incarnation, first.store.dotGenerator.incarnation)
  })

  test('of an empty directory is unique', async () => {
    const incarnations = new Set<string>()
    for (let i = 0; i < 20; i++) {
      incarnations.add((await openStore(await memoryDatabase())).store.dotGenerator.incarnation)
    }
    assert.equal(incarnations.size, 20)
  })

  test('ends when its own actor is met above its own counter', async () => {
    const { store } = await openStore(await memoryDatabase())
    const { incarnation } = store.dotGenerator
    put(store, key, writeOf('one'))
    const actor = makeActor(incarnation, 1)
    assert.equal(store.dotGenerator.isAheadOfMe(new Map([[actor, 1]])), false)
    put(store, key, writeOf('two', { context: new Map([[actor, 900]]) }))
    assert.notEqual(store.dotGenerator.incarnation, incarnation)
    assert.deepEqual(store.dotGenerator.ended, [incarnation])
  })

  test('ends once for all damage found before the next write', async () => {
    const database = await memoryDatabase()
    const { store, settle } = await openStore(database)
    const keys = Array.from({ length: 100 }, (_, i) => keyOf(`key ${i}`))
    for (const each of keys) put(store, each, writeOf('value'))
    await settle()
    const read = async (from: number, to: number) => {
      for (const each of keys.slice(from, to)) await assert.rejects(loadRow(store, each))
    }
    for (const each of keys) {
      await database.batch([{ type: 'put', key: each.row, value: Buffer.alloc(20) }])
    }
    await read(0, 50)
    assert.equal(store.dotGenerator.ended.length, 1)
    put(store, key, writeOf('another'))
    await read(50, 100)
    assert.equal(store.dotGenerator.ended.length, 2)
  })

  test('that was renewed is on disk with the batch of the next write', async () => {
    const database = await memoryDatabase()
    const { store, settle, told } = await openStore(database)
    store.renewIncarnation('a test asks for it')
    assert.equal(told.incarnations, 1)
    const { durable } = put(store, key, writeOf('one'))
    await settle()
    await durable
    assert.equal((await identityOn(database)).incarnation, store.dotGenerator.incarnation)
    assert.deepEqual((await identityOn(database)).writers, [store.dotGenerator.incarnation])
  })

  test('is recorded only if it writes, and the record has a bounded size', async () => {
    const database = await lastingDatabase()
    const writers: string[] = []
    for (let start = 0; start < 60; start++) {
      const { store, settle } = await openStore(database)
      assert.deepEqual(store.dotGenerator.ended, writers.slice(-16))
      if (start % 2 === 0) {
        await loadAndPut(store, keyOf(`key ${start}`), writeOf('value'))
        writers.push(store.dotGenerator.incarnation)
      }
      await settle()
      if (start % 3 === 0) await store.close()
    }
  })
})

describe('a store that is closing', () => {
  test('writes the staged rows, then the mark of a clean stop', async () => {
    const database = await lastingDatabase()
    const { store, endTick } = await openStore(database)
    const { durable } = put(store, key, writeOf('one'))
    const closing = store.close()
    endTick()
    await closing
    await durable
    assert.ok(await bytesOf(database, key.row))
    assert.deepEqual(await identityOn(database), {
      ...store.dotGenerator.recordIdentity('stopped')
    })
  })

  test('generates no dot after the mark of a clean stop', async () => {
    const database = await lastingDatabase()
    const held = new HeldDatabase(database)
    const { store } = await openStore(held)
    held.holding = true
    const closing = store.close()
    await nextTick()
    // The mark is being written; a request that was already under way comes to its write only now.
    let generated = 0
    try {
      generated = put(store, key, writeOf('late')).result.version.dot.counter
    } catch {
      generated = 0
    }
    await held.next().release()
    await closing
    const next = await openStore(database)
    const { counter } = (await loadAndPut(next.store, key, writeOf('next'))).result.version.dot
    const sameIncarnation = next.store.dotGenerator.incarnation === store.dotGenerator.incarnation
    assert.ok(
      !sameIncarnation || counter > generated,
      `${counter} was generated before the stop, too`
    )
  })

  test('calls no row damaged because the database is closed', async () => {
    const { store, told, settle } = await openStore(await memoryDatabase())
    put(store, key, writeOf('one'))
    await settle()
    await store.close()
    assert.throws(() => store.read(key))
    assert.equal(told.damage.length, 0)
  })
})

describe('the actor of a row', () => {
  test('continues for a client that has seen all its dots in the row', async () => {
    const { store } = await openStore(await memoryDatabase())
    const first = put(store, key, writeOf('one')).result
    const second = put(store, key, writeOf('two', { context: first.context })).result
    assert.equal(second.version.dot.actor, first.version.dot.actor)
    assert.equal(second.versions.length, 1)
  })

  test('is a new one for a blind write beside it', async () => {
    const { store } = await openStore(await memoryDatabase())
    const first = put(store, key, writeOf('one')).result
    const second = put(store, key, writeOf('two')).result
    assert.notEqual(second.version.dot.actor, first.version.dot.actor)
    assert.equal(second.context.size, 1, 'the second writer knows nothing of the first')
    const third = put(store, key, writeOf('three', { context: second.context })).result
    assert.equal(third.versions.length, 2, 'the first write is unseen and stays')
  })

  test('continues on a restored row that contains its last dot', async () => {
    const { store } = await openStore(await memoryDatabase())
    const first = put(store, key, writeOf('one')).result
    const second = put(store, key, writeOf('two', { context: first.context })).result
    const writeOn = (versions: Versions) => {
      store.mutate(key, () => ({ next: { versions: [], localActor: null }, result: null }))
      store.mutate(key, () => ({ next: { versions, localActor: null }, result: null }))
      return put(store, key, writeOf('next', { context: contextOf(versions) })).result.version.dot
    }
    assert.equal(writeOn(second.versions).actor, first.version.dot.actor)
    assert.notEqual(writeOn(second.versions).actor, first.version.dot.actor, 'it lacks the next')
  })

  test('is never reused', async () => {
    const { store } = await openStore(await memoryDatabase())
    const actors = Array.from({ length: 50 }, (_, i) => {
      if (i % 10 === 9) store.renewIncarnation('a test asks for it')
      return store.dotGenerator.generateDot(key, newRow).dot.actor
    })
    assert.equal(new Set(actors).size, 50)
  })
})
