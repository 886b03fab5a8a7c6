import { compareBytes, equalBytes, noBytes } from '../../../core/bytes.ts'
import {
  listLimitMax,
  messageBytesMax,
  sliceRowsMax,
  smallRowBytesMax
} from '../../../core/limits.ts'
import { replicaGroupsOf } from '../../../ring/replica-groups.ts'
import { allPartitions } from '../../../ring/ring.ts'
import { unlessDamaged } from '../../../storage/rows/damage.ts'
import { type KeyRange, scanIndex } from '../../../storage/rows/key-index.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import { rowOnly, rowUncached } from '../../../storage/rows/row-loader.ts'
import { encodeObject, isLargeValue, valueBytesOf } from '../../../storage/versions/object-codec.ts'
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
/** A scan loads this many rows first, which show how large its rows are. */
const firstRowsMax = 32

/** An entry of an answer. This node gives itself the `versions` of a row in the place of its `object`. */
export interface ListedRow extends ListedKey {
  readonly versions?: Versions
}

/** An entry, with the bytes of its row if that is small and live. */
type DescribedRow = { readonly listed: ListedRow; readonly smallBytes: number }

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
  const { standings, cluster, selfId } = context
  const { ring } = cluster
  const { groups } = replicaGroupsOf(ring)
  await Promise.all(groups.flatMap(({ partition }) => standings.startupWait(partition, peer) ?? []))
  const isSound = () =>
    standings.isWithoutLoss &&
    groups.every(({ partition }) => standings.standingOf(partition, peer) !== 'starting')
  const markOf = (partition: number) =>
    standings.may('serve', partition, peer)
      ? standings.mayLackWrites(partition)
        ? servedAfterLoss
        : 1
      : 0
  const before = isSound() ? null : allPartitions(ring).map(markOf)
  const markBefore = (partition: number) =>
    before?.[partition] ?? Number(ring.holds(partition, selfId))
  const rows = await listRows(context, request, { range, limit, peer, serves: markBefore })
  const whole = { kind: 'keysListed', ...rows, served: noBytes, servesAll: true } as const
  if (before === null && isSound()) return whole
  // A partition may have been found to be behind during the scan.
  const served = Uint8Array.from(allPartitions(ring), (one) => markOf(one) && markBefore(one))
  const isWhole = served.every((mark, one) => mark === 1 || !ring.replicas(one).includes(selfId))
  return isWhole ? whole : { ...whole, served, servesAll: false }
}

/** Orders keys in the direction of a range. */
export function orderOf({ reverse }: KeyRange): (a: Uint8Array, b: Uint8Array) => number {
  return reverse ? (a, b) => compareBytes(b, a) : compareBytes
}

export function isInRange({ start, end }: KeyRange, key: Uint8Array): boolean {
  return compareBytes(key, start) >= 0 && (end === null || compareBytes(key, end) < 0)
}

interface Scan {
  readonly range: KeyRange
  readonly limit: number
  readonly peer: string | null
  /** Returns 0 for a partition that the answer leaves out. */
  readonly serves: (partition: number) => number
}

async function listRows(
  context: CoordinatorContext,
  request: ListKeysRequest,
  { range, limit, peer, serves }: Scan
): Promise<Pick<KeysListed, 'keys' | 'last'>> {
  const { store, partitionOf, clock } = context
  const needs = limit <= cachedRowsMax ? rowOnly : rowUncached
  const load = (name: Buffer) => {
    const key = keyOf(range.bucket, name)
    if (!serves(partitionOf(key))) return null
    return store.withRows(key, needs, () => describeRow(context, request, key, peer))
  }
  const endMs = clock.monotonic() + (request.workMs || Infinity)
  const smallBytesMax = request.objectBytes || Infinity
  const keys: ListedRow[] = []
  let [counted, uncounted, bytes, smallBytes] = [0, 0, 0, 0]
  let last: Uint8Array = noBytes
  for (let rest: KeyRange | null = range; rest !== null;) {
    if (last.length > 0 && clock.monotonic() >= endMs) return { keys, last }
    // One more entry shows whether the range goes on. After many tombstones, more are likely.
    const slice = await scanIndex(
      store,
      rest,
      Math.min(sliceRowsMax, limit - counted + 1 + uncounted)
    )
    const rows: (DescribedRow | null)[] = []
    for (const [i, name] of slice.keys.entries()) {
      if (i === rows.length) {
        const count = Math.min(store.rowsAtOnce, last.length === 0 ? firstRowsMax : sliceRowsMax)
        rows.push(
          ...(await Promise.all(slice.keys.slice(i, i + count).map(async (one) => load(one))))
        )
      }
      const row = rows[i]?.listed
      if (row) bytes += entryOverheadBytes + name.length + row.headers.length + row.object.length
      const isFull = (bytes > answerBytesMax && keys.length > 0) || smallBytes >= smallBytesMax
      if (counted === limit || uncounted === uncountedMax || isFull) return { keys, last }
      last = name
      smallBytes += rows[i]?.smallBytes ?? 0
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
  { store, selfId, replicasOf }: CoordinatorContext,
  { nowMs, withDead, withDetails, senders, objectBytes: wantedBytes }: ListKeysRequest,
  key: ObjectKey,
  peer: string | null
): DescribedRow | null {
  const found = unlessDamaged(() => ({ row: store.read(key) }))
  if (found?.row === null) return null
  if (found === null || (!withDead && found.row.versions.some(hasIntent)))
    return { listed: undecided(key.key), smallBytes: 0 }
  const { versions, objectHash, objectBytes } = found.row
  const live = liveVersions(versions, nowMs)
  const listed = {
    key: key.key,
    // The hash is a view of the row, and would keep all of it in memory.
    objectHash: objectBytes.length > smallRowBytesMax ? new Uint8Array(objectHash) : objectHash,
    live: live.length > 0,
    valueBytes: valueBytesOf(live),
    headers: withDead ? encodeObject(headersOf(versions), 'row') : noBytes,
    object: noBytes
  }
  if (!listed.live) return { listed, smallBytes: 0 }
  const isSmall = objectBytes.length <= smallRowBytesMax && !versions.some(isLargeValue)
  const smallBytes = isSmall ? objectBytes.length : 0
  if (senders.find((id) => replicasOf(key).includes(id)) !== selfId) return { listed, smallBytes }
  if (withDetails && !(isSmall && wantedBytes > 0))
    return { listed: { ...listed, headers: encodeObject(detailsOf(versions), 'row') }, smallBytes }
  if (!isSmall) return { listed, smallBytes }
  const whole = peer === null ? { versions } : { object: objectBytes }
  return { listed: { ...listed, ...whole }, smallBytes }
}

/** Like `headersOf`, with the content types and the metadata, and without receipts. */
export function detailsOf(versions: Versions): Versions {
  return headersOf(versions).map(({ acceptance, ...header }, i) => ({
    ...header,
    contentType: versions[i]?.contentType ?? '',
    meta: versions[i]?.meta ?? [],
    ...(acceptance && { acceptance: { ballot: acceptance.ballot, revision: acceptance.revision } })
  }))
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
  return { key, objectHash: noBytes, live: false, valueBytes: 0, headers: noBytes, object: noBytes }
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
    for (let rest: KeyRange | null = range; rest !== null && keys.length <= limit;) {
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
  return {
    kind: 'keysListed',
    keys: listed.map(undecided),
    last,
    served: noBytes,
    servesAll: false
  }
}

/** Returns the first items whose names together fit into one answer. */
export function fitInListing<T>(items: readonly T[], nameOf: (item: T) => Uint8Array): T[] {
  let bytes = 0
  return items.filter((item) => {
    bytes += entryOverheadBytes + nameOf(item).length
    return bytes <= answerBytesMax
  })
}
