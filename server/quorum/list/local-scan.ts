import { compareBytes, equalBytes, noBytes } from '../../../core/bytes.ts'
import { listLimitMax, messageBytesMax, sliceRowsMax } from '../../../core/limits.ts'
import { allPartitions } from '../../../ring/ring.ts'
import { unlessDamaged } from '../../../storage/rows/damage.ts'
import { type KeyRange, scanIndex } from '../../../storage/rows/key-index.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { rowOnly, rowUncached } from '../../../storage/rows/row-loader.ts'
import { encodeObject, valueBytesOf } from '../../../storage/versions/object-codec.ts'
import { hasIntent, liveVersions, type Versions } from '../../../storage/versions/version.ts'
import type { KeysListed, ListedKey, ListKeysRequest } from '../../peers/requests.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'

/** The most bytes in the entries of an answer, unless it has only one. */
const answerBytesMax = (3 / 4) * messageBytesMax.call
/** The most bytes that an entry of an answer has besides its name and its headers. */
const entryOverheadBytes = 48
/** Marks a partition in `KeysListed.served` in which the node may lack writes that it has acknowledged. */
export const servedAfterLoss = 2
/** An answer ends after this many entries that do not count towards its limit, such as tombstones. */
const uncountedMax = 4096
/** The rows of a longer listing stay out of the row cache, so that an export does not evict the rows in use. */
const cachedRowsMax = 128

/**
 * Answers one round of a listing with this node's rows, tombstones included, or with its hints. A damaged row and a
 * hint have no hash, which makes the coordinator read the key.
 *
 * Errors: those of the store.
 */
export async function scanLocal(
  context: CoordinatorContext,
  request: ListKeysRequest,
  peer: string | null
): Promise<KeysListed> {
  const { bucket, start, end, reverse } = request
  const range = { bucket, start, end: end.length === 0 ? null : end, reverse }
  const limit = Math.max(1, Math.min(request.limit, listLimitMax))
  if (request.hintsFor.length > 0) return listHints(context, request.hintsFor, range, limit)
  const { standings, cluster } = context
  const all = allPartitions(cluster.ring)
  await Promise.all(all.flatMap((partition) => standings.startupWait(partition, peer) ?? []))
  const markOf = (partition: number) => (standings.mayLackWrites(partition) ? servedAfterLoss : 1)
  const served = Uint8Array.from(all, (partition) =>
    standings.may('serve', partition, peer) ? markOf(partition) : 0
  )
  const { keys, last } = await listRows(context, request, range, limit, served)
  // A partition may have been found to be behind during the scan.
  for (const partition of all) if (!standings.may('serve', partition, peer)) served[partition] = 0
  return { kind: 'keysListed', keys, last, served }
}

/** Orders keys in the direction of a range. */
export function orderOf({ reverse }: KeyRange): (a: Uint8Array, b: Uint8Array) => number {
  return reverse ? (a, b) => compareBytes(b, a) : compareBytes
}

export function isInRange({ start, end }: KeyRange, key: Uint8Array): boolean {
  return compareBytes(key, start) >= 0 && (end === null || compareBytes(key, end) < 0)
}

async function listRows(
  context: CoordinatorContext,
  request: ListKeysRequest,
  range: KeyRange,
  limit: number,
  served: Uint8Array
): Promise<Pick<KeysListed, 'keys' | 'last'>> {
  const { store, partitionOf } = context
  const needs = limit <= cachedRowsMax ? rowOnly : rowUncached
  const load = (name: Buffer) => {
    const key = keyOf(range.bucket, name)
    if (!served[partitionOf(key)]) return null
    return store.withRows(key, needs, () => describeRow(context, request, key))
  }
  const keys: ListedKey[] = []
  let [counted, uncounted, bytes] = [0, 0, 0]
  let last: Uint8Array = noBytes
  for (let rest: KeyRange | null = range; rest !== null; ) {
    // One more entry shows whether the range goes on. After many tombstones, more are likely.
    const slice = await scanIndex(
      store,
      rest,
      Math.min(sliceRowsMax, limit - counted + 1 + uncounted)
    )
    const rows = await Promise.all(slice.keys.map(async (name) => load(name)))
    for (const [i, name] of slice.keys.entries()) {
      const row = rows[i]
      if (row) bytes += entryOverheadBytes + name.length + row.headers.length
      const isFull = bytes > answerBytesMax && keys.length > 0
      if (counted === limit || uncounted === uncountedMax || isFull) return { keys, last }
      last = name
      if (row?.live || (row && request.withDead)) counted++
      else uncounted++
      if (row) keys.push(row)
    }
    rest = slice.rest
  }
  return { keys, last: noBytes }
}

/** Describes a loaded row. Returns null if the row has gone since the index was read. */
function describeRow(
  { store }: CoordinatorContext,
  { nowMs, withDead }: ListKeysRequest,
  key: ObjectKey
): ListedKey | null {
  const found = unlessDamaged(() => ({ row: store.read(key) }))
  if (found === null) return undecided(key.key)
  const { row } = found
  if (row === null) return null
  if (!withDead && row.versions.some(hasIntent)) return undecided(key.key)
  const live = liveVersions(row.versions, nowMs)
  return {
    key: key.key,
    objectHash: row.objectHash,
    live: live.length > 0,
    valueBytes: valueBytesOf(live),
    headers: withDead ? encodeObject(headersOf(row.versions), 'row') : noBytes
  }
}

/** Returns the versions with empty values and without metadata. */
export function headersOf(versions: Versions): Versions {
  return versions.map((version) => {
    const value = version.tombstone && !version.lifetime ? null : noBytes
    const header = { ...version, contentType: '', meta: [], size: 0, value }
    const { acceptance } = version
    if (!acceptance?.intent) return header
    return {
      ...header,
      acceptance: { ...acceptance, intent: { ...acceptance.intent, bytes: noBytes } }
    }
  })
}

function undecided(key: Uint8Array): ListedKey {
  return { key, objectHash: noBytes, live: false, valueBytes: 0, headers: noBytes }
}

/** Lists the first keys of a range that have a hint for one of the targets. */
async function listHints(
  { hintStore }: CoordinatorContext,
  targets: readonly string[],
  range: KeyRange,
  limit: number
): Promise<KeysListed> {
  const firstKeysOf = async (target: string) => {
    const keys: Buffer[] = []
    // One more key shows whether the range goes on.
    for (let rest: KeyRange | null = range; rest !== null && keys.length <= limit; ) {
      const slice = await hintStore.listKeys(
        target,
        rest,
        Math.min(sliceRowsMax, limit + 1 - keys.length)
      )
      keys.push(...slice.keys)
      rest = slice.rest
    }
    return keys
  }
  const held = hintStore.targets.filter((id) => targets.includes(id))
  const sorted = (await Promise.all(held.map(firstKeysOf))).flat().sort(orderOf(range))
  const names = sorted.filter((name, i) => !equalBytes(name, sorted[i - 1] ?? noBytes))
  const listed = fitInListing(names.slice(0, limit), (name) => name)
  const last = names.length > listed.length ? (listed.at(-1) ?? noBytes) : noBytes
  return { kind: 'keysListed', keys: listed.map(undecided), last, served: noBytes }
}

/** Returns the first items whose names together fit into one answer. */
export function fitInListing<T>(items: readonly T[], nameOf: (item: T) => Uint8Array): T[] {
  let bytes = 0
  return items.filter((item) => {
    bytes += entryOverheadBytes + nameOf(item).length
    return bytes <= answerBytesMax
  })
}
