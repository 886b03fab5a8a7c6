import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { AnnealError } from '../../../core/errors.ts'
import { contextEntriesMax } from '../../../core/limits.ts'
import type { Store } from '../../../storage/rows/store.ts'
import { applyWrite } from '../../../storage/versions/apply-write.ts'
import { merge } from '../../../storage/versions/merge.ts'
import {
  decodeForeignObject,
  decodeObject,
  encodeObject
} from '../../../storage/versions/object-codec.ts'
import { contextOfShown } from '../../../storage/versions/shortened-context.ts'
import {
  contextOf,
  hashContent,
  isLive,
  type Version,
  type Versions
} from '../../../storage/versions/version.ts'
import {
  condensed,
  covers,
  emptyVector,
  makeActor,
  type VersionVector
} from '../../../storage/versions/version-vector.ts'
import {
  keyOf,
  memoryDatabase,
  objectBytesMax,
  openStore,
  put,
  take,
  valuesOf,
  writeOf
} from '../open-store.ts'

const key = keyOf('key')
const laterMs = 1_002_000
const contextIn = (store: Store) => contextOf(store.read(key)?.versions ?? [])
const open = async () => (await openStore(await memoryDatabase())).store

describe('too many siblings', () => {
  test('are refused without changing the row', async () => {
    const store = await open()
    for (let i = 0; i < 3; i++) put(store, key, writeOf(`${i}`), 3)
    const before = store.read(key)
    assert.throws(
      () => put(store, key, writeOf('one too many'), 3),
      (error) =>
        error instanceof AnnealError &&
        error.code === 'too_many_siblings' &&
        error.details['siblings'] === 3
    )
    assert.equal(store.read(key), before)
    put(store, key, writeOf('merged', { context: contextOf(before?.versions ?? []) }), 3)
    assert.deepEqual(valuesOf(store, key), ['merged'])
  })

  test('from another replica can be reduced one by one', async () => {
    const store = await open()
    const contexts = Array.from(
      { length: 5 },
      (_, i) => put(store, key, writeOf(`${i}`)).result.context
    )
    const [context] = contexts
    assert.ok(context !== undefined)
    put(store, key, writeOf('instead of 0', { context }), 3)
    assert.deepEqual(valuesOf(store, key), ['1', '2', '3', '4', 'instead of 0'])
  })
})

describe('a dead version', () => {
  test('is no sibling after repeated blind writes and deletes', async () => {
    const store = await open()
    for (let round = 0; round < 9; round++) {
      const { context } = put(store, key, writeOf(`${round}`), 3).result
      put(store, key, writeOf(null, { context }), 3)
    }
    assert.deepEqual(valuesOf(store, key), [null])
    put(store, key, writeOf('blind'), 3)
    assert.deepEqual(valuesOf(store, key), ['blind'])
  })

  test('is no sibling if it has expired', async () => {
    const store = await open()
    for (let i = 0; i < 3; i++) put(store, key, writeOf(`${i}`, { ttlMs: 1000 }), 3)
    assert.throws(() => put(store, key, writeOf('too early'), 3), { code: 'too_many_siblings' })
    put(store, key, writeOf('blind'), 3, laterMs)
    assert.deepEqual(valuesOf(store, key), ['blind'])
  })

  test('must have expired by the other clocks too, unless the key is full', async () => {
    const store = await open()
    put(store, key, writeOf('for a second', { ttlMs: 1000 }), 3)
    put(store, key, writeOf('one'), 3, laterMs, 0)
    put(store, key, writeOf('two'), 3, laterMs, 0)
    assert.deepEqual(valuesOf(store, key), ['for a second', 'one', 'two'])
    put(store, key, writeOf('three'), 3, laterMs, 0)
    assert.deepEqual(valuesOf(store, key), ['one', 'three', 'two'])
  })

  test('is superseded with its causal context, and live siblings stay', async () => {
    const store = await open()
    const { version, context } = put(store, key, writeOf('deleted')).result
    put(store, key, writeOf('unseen'))
    const tombstone = put(store, key, writeOf(null, { context })).result.version
    const blind = put(store, key, writeOf('blind')).result
    assert.deepEqual(valuesOf(store, key), ['blind', 'unseen'])
    take(store, key, [version])
    take(store, key, [tombstone])
    assert.deepEqual(valuesOf(store, key), ['blind', 'unseen'], 'neither is resurrected')
    put(store, key, writeOf('next', { context: blind.context }))
    assert.deepEqual(valuesOf(store, key), ['next', 'unseen'], 'the writer has not seen it')
  })
})

describe('siblings above the total size limit', () => {
  const quarter = Buffer.alloc(objectBytesMax / 4)
  const openFull = async () => {
    const store = await open()
    const putQuarter = () => put(store, key, writeOf(quarter)).result.context
    const [first, second] = [putQuarter(), putQuarter(), putQuarter(), putQuarter()] as const
    return { store, first, second }
  }
  const refusal = {
    code: 'too_many_siblings',
    details: { siblings: 4, objectBytes: objectBytesMax + 1, objectBytesMax }
  }

  test('are refused without changing the row', async () => {
    const { store, first } = await openFull()
    const before = store.read(key)
    assert.throws(() => put(store, key, writeOf('1')), refusal)
    const larger = Buffer.alloc(quarter.length + 1)
    assert.throws(() => put(store, key, writeOf(larger, { context: first })), refusal)
    assert.equal(store.read(key), before)
  })

  test('can be resolved, deleted, or replaced without growing', async () => {
    const { store, first, second } = await openFull()
    put(store, key, writeOf(quarter, { context: first }))
    put(store, key, writeOf(null, { context: second }))
    assert.equal(store.read(key)?.versions.length, 4)
    const context = contextOf(store.read(key)?.versions ?? [])
    put(store, key, writeOf(Buffer.alloc(objectBytesMax), { context }))
    assert.equal(store.read(key)?.versions.length, 1)
  })

  test('are accepted from another replica and can be reduced', async () => {
    const [{ store }, { store: other }] = [await openFull(), await openFull()]
    const object = encodeObject(other.withValues(key, other.read(key)?.versions ?? []), 'whole')
    take(store, key, decodeForeignObject(object))
    assert.equal(store.read(key)?.versions.length, 8)
    const [version] = store.read(key)?.versions ?? []
    const context = contextOf(version === undefined ? [] : [version])
    put(store, key, writeOf('in place of one', { context }))
    assert.equal(store.read(key)?.versions.length, 8)
    assert.throws(() => put(store, key, writeOf('one more')), { code: 'too_many_siblings' })
    put(store, key, writeOf(null, { coversAllHeld: true }))
    assert.deepEqual(valuesOf(store, key), [null])
  })

  test('do not limit a single value', async () => {
    const store = await open()
    put(store, key, writeOf(Buffer.alloc(objectBytesMax + 1)))
    assert.equal(store.read(key)?.versions.length, 1)
  })
})

describe('the causal context of a key', () => {
  test('stays short however often writers overtake each other', async () => {
    const store = await open()
    for (let i = 0; i < 200; i++) {
      const context = contextIn(store)
      put(store, key, writeOf('one', { context }))
      put(store, key, writeOf('two', { context }))
      assert.ok(condensed(contextIn(store)).size <= 1)
    }
    assert.deepEqual(valuesOf(store, key), ['one', 'two'])
  })

  test('stays short with `lww` and any coordinator', async () => {
    const stores = [await open(), await open()]
    const putLatest = (store: Store, context: VersionVector, nowMs: number) =>
      store.mutate(key, (row) => {
        const rules = {
          mode: 'lww',
          siblingsMax: 1,
          contextEntriesMax,
          objectBytesMax,
          nowMs,
          expiryMs: () => nowMs
        } as const
        const made = applyWrite(key, row, writeOf('value', { context }), store.dotGenerator, rules)
        return { next: made, result: made.versions }
      }).result
    let latest: Versions = []
    for (let i = 1; i <= 200; i++) {
      const context = contextOf(latest)
      const written = stores.map((store, at) => putLatest(store, context, 2 * i + ((i + at) % 2)))
      latest = written.reduce((a, b) => merge(a, b, 'lww'))
      for (const store of stores) {
        store.mutate(key, (row) => {
          const versions = merge(row?.versions ?? [], latest, 'lww')
          return { next: { versions, localActor: row?.localActor ?? null }, result: null }
        })
      }
      assert.ok(contextOf(latest).size <= 2)
    }
  })

  test('covers the versions that siblings superseded, but not the siblings', async () => {
    const store = await open()
    const first = put(store, key, writeOf('first')).result
    const second = put(store, key, writeOf('second', { context: first.context })).result
    const blind = put(store, key, writeOf('blind')).result
    assert.ok(covers(blind.version.causalContext, first.version.dot))
    assert.ok(!covers(blind.version.causalContext, second.version.dot))
    assert.ok(
      !covers(blind.context, first.version.dot),
      'the writer has not seen the superseding version'
    )
  })

  test('has no dot whose interval covers a live sibling', async () => {
    const store = await open()
    const { version: sibling } = put(store, key, writeOf('sibling')).result
    const { version } = put(store, key, writeOf(null)).result
    assert.ok(!covers(contextOf([version]), sibling.dot))
  })
})

describe('a context that would be too long', () => {
  const dotOf = (node: number) => ({
    actor: makeActor(String(node).padStart(8, '0'), 1),
    counter: 1
  })

  /** A key that was written by that many incarnations. */
  const openLong = async (incarnations: number) => {
    const store = await open()
    const { version } = put(store, keyOf('source'), writeOf('from elsewhere')).result
    const causalContext = new Map(
      Array.from({ length: incarnations }, (_, node) => [dotOf(node).actor, 1] as const)
    )
    const dot = dotOf(incarnations)
    take(store, key, [{ ...version, dot, causalContext, contentHash: hashContent(dot, version) }])
    return store
  }
  const shownBy = (store: Store) =>
    contextOfShown(store.read(key)?.versions ?? [], contextEntriesMax)

  test('holds only the heads, and supersedes all that they cover', async () => {
    const store = await openLong(contextEntriesMax)
    const shown = shownBy(store)
    assert.deepEqual([shown.headsOnly, shown.context.size], [true, 1])
    const { context, headsOnly, version } = put(store, key, writeOf('next', shown)).result
    assert.deepEqual([headsOnly, context.size], [true, 1])
    assert.equal(version.causalContext.size, contextEntriesMax + 1)
    put(store, key, writeOf('and next', { context, headsOnly }))
    assert.deepEqual(valuesOf(store, key), ['and next'])
  })

  test('is refused by a row that does not know the heads', async () => {
    const shown = shownBy(await openLong(contextEntriesMax))
    const store = await open()
    put(store, key, writeOf('older'))
    assert.throws(() => put(store, key, writeOf('next', shown)), { code: 'stale' })
    assert.deepEqual(valuesOf(store, key), ['older'])
  })

  test('is one entry for however many siblings of one node', async () => {
    const store = await openLong(contextEntriesMax)
    for (let i = 0; i < 60; i++) put(store, key, writeOf(`${i}`))
    const shown = shownBy(store)
    assert.equal(shown.context.size, 2)
    put(store, key, writeOf('settled', shown))
    assert.deepEqual(valuesOf(store, key), ['settled'])
  })

  test('deletes like any other, and the key can be written again', async () => {
    const store = await openLong(70_000)
    put(store, key, writeOf(null, shownBy(store)))
    assert.deepEqual(valuesOf(store, key), [null])
    put(store, key, writeOf('again', shownBy(store)))
    const { objectBytes = Buffer.alloc(0) } = store.read(key) ?? {}
    assert.equal(decodeObject(objectBytes)[0]?.causalContext.size, 70_002)
  })

  test('does not cover heads that it has no room for', async () => {
    const store = await open()
    const { version } = put(store, keyOf('source'), writeOf('from elsewhere')).result
    const siblings = Array.from({ length: contextEntriesMax + 5 }, (_, node) => {
      const dot = dotOf(node)
      return { ...version, dot, causalContext: emptyVector, contentHash: hashContent(dot, version) }
    })
    take(store, key, siblings)
    put(store, key, writeOf('settled in part', shownBy(store)))
    assert.equal(store.read(key)?.versions.length, 6)
    put(store, key, writeOf('settled', shownBy(store)))
    assert.deepEqual(valuesOf(store, key), ['settled'])
  })
})

describe('a delete', () => {
  test('with a context removes the versions that it covers', async () => {
    const store = await open()
    const { context } = put(store, key, writeOf('seen')).result
    put(store, key, writeOf('unseen'))
    put(store, key, writeOf(null, { context }))
    assert.deepEqual(valuesOf(store, key), [null, 'unseen'].sort())
  })

  test('without a context removes all versions, and returns a context that covers them', async () => {
    const store = await open()
    const values = ['one', 'two'].map((value) => put(store, key, writeOf(value)).result.version)
    const { context } = put(store, key, writeOf(null, { coversAllHeld: true })).result
    assert.deepEqual(valuesOf(store, key), [null])
    for (const { dot } of values) assert.ok(covers(context, dot))
    take(store, key, values)
    assert.deepEqual(valuesOf(store, key), [null], 'no deleted version is resurrected')
  })

  test('of a missing key leaves a tombstone', async () => {
    const store = await open()
    put(store, key, writeOf(null, { coversAllHeld: true }))
    assert.deepEqual(valuesOf(store, key), [null])
  })

  test('is decodable even if the request had content headers', async () => {
    const store = await open()
    const extras = { contentType: 'text/plain', meta: [['a', 'b']], ttlMs: 1000 } as const
    const { versions } = put(store, key, writeOf(null, extras)).result
    assert.equal(decodeForeignObject(encodeObject(versions, 'whole')).length, 1)
  })
})

describe('the time of a version', () => {
  const timeOf = (version: Version) => version.timeMs

  test('is later than the row and the context', async () => {
    const store = await open()
    const first = timeOf(put(store, key, writeOf('one')).result.version)
    const second = timeOf(put(store, key, writeOf('two')).result.version)
    assert.ok(second > first, 'within one millisecond')
    const third = put(
      store,
      key,
      writeOf('three', { contextTimeMs: Math.floor(first) + 99_000 })
    ).result
    assert.equal(
      timeOf(third.version),
      Math.floor(first) + 99_000 + 1 / 1024,
      'although the clock here is behind'
    )
    assert.equal(third.contextTimeMs, timeOf(third.version))
  })

  test('stays in the present on a hot key', async () => {
    const store = await open()
    let latestMs = 0
    for (let i = 0; i < 1000; i++) {
      const write = writeOf('hot', { coversAllHeld: true })
      const { versions, version } = put(store, key, write, 64, 5000).result
      assert.ok(version.timeMs > latestMs)
      latestMs = version.timeMs
      assert.equal(decodeForeignObject(encodeObject(versions, 'whole'))[0]?.timeMs, latestMs)
    }
    assert.equal(Math.floor(latestMs), 5000)
  })

  test('starts the ttl: live before, and not at its end', async () => {
    const store = await open()
    const { version } = put(store, key, writeOf('one', { ttlMs: 5000 })).result
    assert.equal(version.expiresAtMs, version.timeMs + 5000)
    assert.ok(isLive(version, version.expiresAtMs - 1))
    assert.ok(!isLive(version, version.expiresAtMs))
    const { version: lasting } = put(store, key, writeOf('two')).result
    assert.ok(isLive(lasting, Number.MAX_SAFE_INTEGER))
    const { version: tombstone } = put(store, key, writeOf(null)).result
    assert.ok(!isLive(tombstone, 0))
  })

  test('does not extend the ttl if a clock was ahead', async () => {
    const store = await open()
    const ahead = writeOf('one', { contextTimeMs: Date.now() + 365 * 86_400_000, ttlMs: 60_000 })
    const { version } = put(store, key, ahead).result
    assert.ok(version.expiresAtMs < Date.now() + 120_000)
  })
})
