import { ByteWriter } from '../../core/bytes.ts'
import { tryDecode } from '../../core/errors.ts'
import type { Hasher } from '../../core/hash.ts'
import { leavesPerPartition, mebi } from '../../core/limits.ts'
import { countOfRow } from '../counts/bucket-counts.ts'
import {
  type Database,
  type LeafScan,
  type LeafScanRequest,
  sliceBytesMax,
  slicesOf
} from '../rows/database.ts'
import { dueTimeOf } from '../rows/due-index.ts'
import {
  dueKinds,
  dueRowKey,
  isMalformed,
  parseObjectKey,
  pieceOf,
  positionEnd,
  positionRange,
  valueRowKey
} from '../rows/keys.ts'
import { decodeRow, decodeSealed, type Row } from '../rows/row-codec.ts'
import { lacksValue } from '../versions/version.ts'
import { LeafSums } from './leaf-sums.ts'

/** A large value or an index entry that a row needs, and the size of its content. */
interface Lookup {
  readonly leaf: number
  readonly key: Buffer
  readonly size: number
}

type Reads = Pick<Database, 'slice' | 'getMany'>

/** A scan begins no further leaf after this many bytes, so that large values do not make it long. */
const scanBytesMax = 16 * mebi

/**
 * Reads and verifies the rows of some leaves, with one read in flight. It needs nothing of the node but the database, so
 * another thread can run it. It does not see staged writes, and it changes and reports nothing. Returns null if the range
 * has a malformed key. Errors: those of the database.
 */
export async function scanLeaves(
  database: Reads,
  entryDigest: Hasher,
  { partitions, partition, first, end: wantedEnd }: LeafScanRequest
): Promise<LeafScan | null> {
  const [base, ringLeaves] = [partition * leavesPerPartition, partitions * leavesPerPartition]
  const range = positionRange(base + first, base + wantedEnd, ringLeaves)
  const bits = Math.log2(ringLeaves)
  const sums = new LeafSums(wantedEnd - first)
  const column = () => new Float64Array(wantedEnd - first)
  const counts = { keys: column(), expiring: column(), bytes: column() }
  const positions = new ByteWriter()
  const suspects = new Set<number>()
  let [end, lastLeaf, bytes] = [wantedEnd, first, 0]
  for await (const rows of slicesOf(database, range)) {
    const lookups: Lookup[] = []
    for (const [rowKey, stored] of rows) {
      if (isMalformed(rowKey)) return null
      const leaf = pieceOf(rowKey, bits) - base
      if (leaf > lastLeaf && bytes >= scanBytesMax) {
        end = leaf
        break
      }
      lastLeaf = leaf
      const row = tryDecode(() => decodeRow(rowKey, stored))
      if (row === null) {
        suspects.add(leaf)
        continue
      }
      const at = leaf - first
      sums.change(at, null, entryDigest(rowKey, row.objectHash))
      positions.bytes(rowKey.subarray(0, positionEnd))
      const count = countOfRow(row)
      counts.keys[at] = (counts.keys[at] ?? 0) + count.keys
      counts.expiring[at] = (counts.expiring[at] ?? 0) + count.expiring
      counts.bytes[at] = (counts.bytes[at] ?? 0) + count.bytes
      bytes += rowKey.length + row.objectBytes.length
      for (const lookup of lookupsOf(leaf, rowKey, row)) {
        lookups.push(lookup)
        bytes += lookup.size
      }
    }
    for (const { leaf } of await failedLookups(database, lookups)) suspects.add(leaf)
    if (end < wantedEnd) break
  }
  return { end, sums: sums.toBytes(), counts, positions: positions.finish(), suspects, bytes }
}

function lookupsOf(leaf: number, rowKey: Buffer, row: Row): Lookup[] {
  const lookups: Lookup[] = []
  for (const { dot, size } of row.versions.filter(lacksValue))
    lookups.push({ leaf, key: valueRowKey(parseObjectKey(rowKey), dot), size })
  for (const kind of dueKinds) {
    const timeMs = dueTimeOf(kind, row)
    if (timeMs !== null)
      lookups.push({ leaf, key: dueRowKey({ kind, timeMs, key: parseObjectKey(rowKey) }), size: 0 })
  }
  return lookups
}

/** Returns the lookups whose rows are missing or damaged. It reads about `sliceBytesMax` at a time. */
async function failedLookups(database: Reads, lookups: readonly Lookup[]): Promise<Lookup[]> {
  const failed: Lookup[] = []
  let batch: Lookup[] = []
  let bytes = 0
  for (const lookup of lookups) {
    batch.push(lookup)
    bytes += lookup.size
    if (bytes < sliceBytesMax && lookup !== lookups.at(-1)) continue
    const found = await database.getMany(batch.map(({ key }) => key))
    const isIntact = ({ key, size }: Lookup, stored: Buffer | undefined) =>
      stored !== undefined && tryDecode(() => decodeSealed(key, stored))?.length === size
    failed.push(...batch.filter((one, i) => !isIntact(one, found[i])))
    batch = []
    bytes = 0
  }
  return failed
}
