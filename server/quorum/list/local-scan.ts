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
import { rowBorrowed, rowOnly } from '../../../storage/rows/row-loader.ts'
import {
  encodeObject,
  isLargeValue,
  isLockedObject,
  isPlainObject,
  valueBytesOf
} from '../../../storage/versions/object-codec.ts'
import { liveVersions, type Versions } from '../../../storage/versions/version.ts'
import type { ListKeysRequest } from '../../peers/requests.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { digestOfRows, ListedRow, type ListedRows } from './listed-row.ts'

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
const emptyAnswer: ListedRows = {
  kind: 'keysListed',
  keys: [],
  last: noBytes,
  served: noBytes,
  servesAll: false,
  digest: noBytes
}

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
): Promise<ListedRows> {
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
  const content = request.kind === 'digestKeys' ? { keys: [], digest: digestOfRows(rows) } : null
  const whole = { ...emptyAnswer, ...rows, ...content, servesAll: true }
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
  scan: Scan
): Promise<Pick<ListedRows, 'keys' | 'last'>> {
  const { store, clock } = context
  const { range, limit } = scan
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
    for (let at = 0; at < slice.keys.length;) {
      const count = Math.min(store.rowsAtOnce, last.length === 0 ? firstRowsMax : sliceRowsMax)
      const names = slice.keys.slice(at, at + count)
      const rows = await describeRows(context, request, scan, names)
      at += names.length
      let i = 0
      for (const name of names) {
        const row = rows[i++]
        if (row) bytes += entryOverheadBytes + name.length + row.headers.length + row.object.length
        const isFull = (bytes > answerBytesMax && keys.length > 0) || smallBytes >= smallBytesMax
        if (counted === limit || uncounted === uncountedMax || isFull) return { keys, last }
        last = name
        smallBytes += row?.smallBytes ?? 0
        if (row?.live || (row && request.withDead)) counted++
        else uncounted++
        if (row) keys.push(row)
      }
    }
    rest = slice.rest
  }
  return { keys, last: noBytes }
}

/** Loads and describes the rows of these keys. A key that the answer leaves out gets null. */
async function describeRows(
  context: CoordinatorContext,
  request: ListKeysRequest,
  { range, limit, peer, serves }: Scan,
  names: readonly Buffer[]
): Promise<(ListedRow | null)[]> {
  const { store, partitionOf } = context
  const keys = names.map((name) => keyOf(range.bucket, name))
  const isServed = (key: ObjectKey) => serves(partitionOf(key)) !== 0
  const describe = (key: ObjectKey) => describeRow(context, request, key, peer)
  if (limit > cachedRowsMax) {
    const served = new Set(keys.filter(isServed))
    const describeAll = () => keys.map((key) => (served.has(key) ? describe(key) : null))
    return store.withManyRows([...served], 'transfer', describeAll)
  }
  const rows: (ListedRow | null)[] = []
  const loads: Promise<unknown>[] = []
  const needs = request.kind === 'digestKeys' ? rowBorrowed : rowOnly
  try {
    for (const key of keys) {
      const at = rows.push(null) - 1
      if (!isServed(key)) continue
      const loading = store.withRows(key, needs, () => {
        rows[at] = describe(key)
      })
      if (loading instanceof Promise) loads.push(loading)
    }
  } finally {
    await Promise.all(loads)
  }
  return rows
}

/** Describes a loaded row. Returns null if the row has gone since the index was read. */
function describeRow(
  { store, selfId, replicasOf }: CoordinatorContext,
  { kind, nowMs, withDead, withDetails, senders, objectBytes: wantedBytes }: ListKeysRequest,
  key: ObjectKey,
  peer: string | null
): ListedRow | null {
  const listed = new ListedRow(key.key, key)
  const row = unlessDamaged(() => store.read(key) ?? 'gone')
  if (row === 'gone') return null
  if (row === null || (!withDead && isLockedObject(row.objectBytes))) return listed
  const { objectHash, objectBytes } = row
  const isShort = objectBytes.length <= smallRowBytesMax
  // The hash is a view of the row, and would keep all of it in memory. A digest only borrows the row.
  listed.objectHash = isShort && kind !== 'digestKeys' ? objectHash : new Uint8Array(objectHash)
  // A plain object is live and small, so a digest does without its versions.
  if (kind === 'digestKeys' && isShort && isPlainObject(objectBytes)) {
    listed.live = true
    listed.smallBytes = objectBytes.length
    return listed
  }
  const { versions } = row
  const live = liveVersions(versions, nowMs)
  listed.live = live.length > 0
  listed.valueBytes = valueBytesOf(live)
  if (withDead) listed.headers = encodeObject(headersOf(versions), 'row')
  if (!listed.live) return listed
  const isSmall = isShort && !versions.some(isLargeValue)
  if (isSmall) listed.smallBytes = objectBytes.length
  if (senders.find((id) => replicasOf(key).includes(id)) !== selfId) return listed
  if (withDetails && !(isSmall && wantedBytes > 0))
    listed.headers = encodeObject(detailsOf(versions), 'row')
  else if (isSmall && peer === null) listed.whole = versions
  else if (isSmall) listed.object = objectBytes
  return listed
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

/** Lists the first keys of a range that have a hint for one of the targets. */
async function listHints(
  { hintStore }: CoordinatorContext,
  targets: readonly string[],
  range: KeyRange,
  limit: number
): Promise<ListedRows> {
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
  return { ...emptyAnswer, keys: listed.map((name) => new ListedRow(name)), last }
}

/** Returns the first items whose names together fit into one answer. */
export function fitInListing<T>(items: readonly T[], nameOf: (item: T) => Uint8Array): T[] {
  let bytes = 0
  return items.filter((item) => {
    bytes += entryOverheadBytes + nameOf(item).length
    return bytes <= answerBytesMax
  })
}
