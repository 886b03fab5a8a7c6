import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { AnnealError } from '../../../core/errors.ts'
import { leavesPerPartition } from '../../../core/limits.ts'
import {
  AntiEntropyReplica,
  type AntiEntropyReplicaOptions
} from '../../../repair/anti-entropy/anti-entropy-replica.ts'
import type { RowSlice, ShippedRow } from '../../../repair/anti-entropy/session-ports.ts'
import { WatermarkFacts } from '../../../repair/tombstones/watermark-facts.ts'
import { ended } from '../../../repair/tombstones/watermark-vector.ts'
import { LocalReplica } from '../../../server/replica/local-replica.ts'
import { KeyLog } from '../../../storage/merkle/key-log.ts'
import type { Database } from '../../../storage/rows/database.ts'
import { isObjectRowKey } from '../../../storage/rows/keys.ts'
import { rowOnly } from '../../../storage/rows/row-loader.ts'
import { encodeObject } from '../../../storage/versions/object-codec.ts'
import { incarnationOf } from '../../../storage/versions/version-vector.ts'
import {
  keyOf,
  memoryDatabase,
  noDrops,
  openStore,
  put,
  writeOf
} from '../../storage/open-store.ts'
import { noBallots } from '../no-ballots.ts'
import { type OpenedReplica, openReplica, standingsOf } from '../open-replica.ts'
import { MemoryReplica } from './memory-replica.ts'

const notAsked = () => {
  throw new Error('rows are ingested without it')
}

async function openSide(more: Partial<AntiEntropyReplicaOptions> = {}, database?: Database) {
  const replica = await openReplica(database ?? (await memoryDatabase()))
  const { store, ingest } = replica
  const { trees } = new MemoryReplica(1)
  const side = new AntiEntropyReplica({
    ballots: noBallots,
    generations: noDrops,
    isDropping: () => false,
    store,
    trees,
    keyLog: new KeyLog(trees, () => 0),
    keeper: { isReady: notAsked, verifyInSteps: notAsked, listAll: notAsked },
    local: new LocalReplica(store, ingest),
    ingest,
    facts: new WatermarkFacts(replica.watermarks),
    standings: standingsOf(replica.watermarks),
    writesRefused: () => null,
    disk: { unlessFull: (written) => written },
    graceMs: 0,
    scope: 'allKeys',
    ...more
  })
  return { replica, side }
}

/** A row as another node sends it. */
async function rowFrom(name: string) {
  const { store } = await openStore(await memoryDatabase())
  const key = keyOf(name)
  const { versions } = put(store, key, writeOf('arrives')).result
  return { row: { key, object: encodeObject(versions, 'whole') }, versions }
}

/** Raises the watermark above all writes of the incarnation. */
function prove({ watermarks }: OpenedReplica, incarnation: string): void {
  const table = new Map([[incarnation, { member: 'n9', upTo: ended, lower: new Map() }]])
  watermarks.noteProof([0], 'n2', table)
  watermarks.noteProof([0], 'n3', table)
  watermarks.hearProof({ pair: { a: 'n2', b: 'n3' }, table, partitions: [0] })
}

describe('rows of a session that ends', () => {
  test('are not ingested after a wait for the disk', async () => {
    const { replica, side } = await openSide()
    const { row } = await rowFrom('late')
    put(replica.store, keyOf('large'), writeOf('x'.repeat(9 * 1024 * 1024)))
    let isWanted = true
    const received = side.receive([row], 'n2', () => isWanted, false)
    isWanted = false
    await assert.rejects(received, /was ended/)
    assert.equal(replica.store.read(row.key), null)
  })

  test('are neither merged nor quarantined after a peer check', async () => {
    const { replica, side } = await openSide()
    const { row, versions } = await rowFrom('resurrected')
    for (const { dot } of versions) prove(replica, incarnationOf(dot.actor))
    const floor = replica.watermarks.vector(0)
    for (const vote of ['lacks', 'has'] as const) {
      replica.answers.set('n3', { vote, floor })
      let isWanted = true
      const received = side.receive([row], 'n2', () => isWanted, false)
      isWanted = false
      const [outcome] = await Promise.all(await received)
      assert.equal(outcome?.kind, 'refused')
    }
    assert.equal(replica.asked.length, 2)
    assert.equal(replica.store.read(row.key), null)
    assert.deepEqual(await replica.quarantine.list(10), [])
    const [outcome] = await Promise.all(await side.receive([row], 'n2', () => true, false))
    assert.equal(outcome?.kind, 'taken', 'the same is taken where it is wanted')
  })
})

test('a row that fails leaves no unhandled rejection of another row', async () => {
  const { row } = await rowFrom('broken')
  const broken = new AnnealError('internal', 'a dot stands for two different payloads')
  const asked = Promise.withResolvers<never>()
  let rows = 0
  const takeBytes = () => {
    if (rows++ === 0) return asked.promise
    throw broken
  }
  const { side } = await openSide({ local: { takeBytes, kindOfIngest: () => 'value' } })
  const unheard: unknown[] = []
  const note = (reason: unknown) => unheard.push(reason)
  process.on('unhandledRejection', note)
  try {
    const received = side.receive([row, row], 'n2', () => true, false)
    setImmediate(() => asked.reject(broken))
    await assert.rejects(received, broken)
    // Node.js reports unhandled rejections after the microtasks of a tick.
    await new Promise((resolve) => setImmediate(resolve))
    await new Promise((resolve) => setImmediate(resolve))
  } finally {
    process.off('unhandledRejection', note)
  }
  assert.deepEqual(unheard, [])
})

test('the pages of a fill have each large value once, and read those of a page together', async () => {
  const database = await memoryDatabase()
  let readsOfValues = 0
  const getMany = (keys: Buffer[]) => {
    if (!keys.every(isObjectRowKey)) readsOfValues++
    return database.getMany(keys)
  }
  const { replica, side } = await openSide({}, { ...database, getMany })
  const written = new Map<string, Uint8Array>()
  for (let i = 0; i < 50; i++) {
    const key = keyOf(`large ${i}`)
    const write = () => put(replica.store, key, writeOf(`${i}`.padEnd(10_000))).result
    const { versions } = await replica.store.withRows(key, rowOnly, write)
    written.set(key.id, encodeObject(versions, 'whole'))
  }
  await replica.store.written()

  readsOfValues = 0
  const absence = { watermark: null, nowMs: 0, graceMs: 0 }
  const request = {
    partition: 0,
    leafFrom: 0,
    leafTo: leavesPerPartition,
    absence,
    bytesMax: 200_000
  }
  const pages: (readonly ShippedRow[])[] = []
  let from: Buffer | null = null
  do {
    const { rows, next }: RowSlice = await side.slice({ ...request, from })
    pages.push(rows)
    from = next
  } while (from !== null)
  assert.deepEqual(
    pages.map(({ length }) => length),
    [20, 20, 10]
  )
  assert.deepEqual(new Map(pages.flat().map(({ key, object }) => [key.id, object])), written)
  assert.equal(readsOfValues, pages.length)
})
