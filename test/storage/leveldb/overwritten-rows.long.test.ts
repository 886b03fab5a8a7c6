import assert from 'node:assert/strict'
import { test } from 'node:test'
import { partitionRange, rowAfter } from '../../../storage/rows/keys.ts'
import { rowOnly } from '../../../storage/rows/row-loader.ts'
import type { Store } from '../../../storage/rows/store.ts'
import { seededRandom } from '../../support/seeded-random.ts'
import { keyOf, openStore, put, withoutTrees, writeOf } from '../open-store.ts'
import { onEventLoop, temporaryLevel } from '../temporary-level.ts'

/**
 * LevelDB 1.20 can return an old value or a deleted key if an iterator stays open across a compaction
 * (https://github.com/google/leveldb/issues/320). This overwrites rows during scans and checks every read.
 * `ANNEAL_OVERWRITES=2000000` sets the number of operations.
 */
const overwrites = Number(process.env['ANNEAL_OVERWRITES'] ?? 100_000)
const keyCount = 10_000
const burst = 100
const sliceRows = 256
const keys = Array.from({ length: keyCount }, (_, i) => keyOf(`k${String(i).padStart(5, '0')}`))
const numberOf = (key: Uint8Array) => Number(Buffer.from(key).toString().slice(1))

function numberBytes(operation: number): Buffer {
  const bytes = Buffer.alloc(4)
  bytes.writeUInt32BE(operation)
  return bytes
}

/** The number of the row's write, or -1. */
function readNumber(store: Store, key: (typeof keys)[number]): number {
  const value = store.read(key)?.versions[0]?.value ?? null
  return value === null ? -1 : Buffer.from(value).readUInt32BE(0)
}

test(`${overwrites} overwrites beside a scan: every read gives what was last written`, async (t) => {
  const { database } = await temporaryLevel(t, 4 * 1024 * 1024)
  const { store } = await openStore(database, { ...onEventLoop, ...withoutTrees })
  const random = seededRandom(320)
  // Compressible values would never fill the levels.
  const noise = Buffer.from(random.bytes(64 * 1024))
  const lastWritten = new Int32Array(keyCount).fill(-1)
  const everything = partitionRange(0, 1)
  let { from } = everything
  let wrong = 0
  let scanned = 0

  /** Runs `use` on a random key, once its row is loaded. */
  async function onRandomKey(use: (key: (typeof keys)[number], i: number) => void): Promise<void> {
    const i = random.below(keyCount)
    const key = keys[i] ?? assert.fail()
    await store.withRows(key, rowOnly, () => use(key, i))
  }

  function check(key: (typeof keys)[number], i: number): void {
    if (readNumber(store, key) !== lastWritten[i]) wrong++
  }

  function overwrite(key: (typeof keys)[number], i: number, operation: number): void {
    if (random.below(20) === 0) {
      store.mutate(key, () => ({ next: { versions: [], localActor: null }, result: null }))
      lastWritten[i] = -1
      return
    }
    const value = noise.subarray(random.below(noise.length - 1024)).subarray(0, 1024)
    put(
      store,
      key,
      writeOf(Buffer.concat([numberBytes(operation), value]), { coversAllHeld: true })
    )
    lastWritten[i] = operation
  }

  /** Reads the next slice of an endless scan and checks it against the store. */
  async function scanOneSlice(): Promise<void> {
    const { rows, next } = await store.scan({ from, to: everything.to }, sliceRows)
    for (const { key, row } of rows) {
      const value = row?.versions[0]?.value ?? null
      scanned++
      if (value === null || lastWritten[numberOf(key.key)] !== Buffer.from(value).readUInt32BE(0)) {
        wrong++
      }
    }
    const last = rows.at(-1)
    from = next ?? everything.from
    assert.ok(
      next === null || last === undefined || Buffer.compare(next, rowAfter(last.key.row)) >= 0
    )
  }

  for (let operation = 0; operation < overwrites; operation += burst) {
    const writes = Array.from({ length: burst }, (_, n) =>
      onRandomKey((key, i) => overwrite(key, i, operation + n))
    )
    await Promise.all(writes)
    await Promise.all([scanOneSlice(), ...Array.from({ length: burst }, () => onRandomKey(check))])
  }
  await store.drained()
  for (const [i, key] of keys.entries()) await store.withRows(key, rowOnly, () => check(key, i))
  assert.equal(wrong, 0, 'reads that did not return the last write')
  assert.ok(scanned > overwrites, `only ${scanned} rows were scanned`)
})
