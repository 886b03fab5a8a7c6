import { compareBytes } from '../../core/bytes.ts'
import { bytesOfRows, type Database, sliceBytesMax, slicesOf } from './database.ts'
import { tombstoneCountName } from './due-index.ts'
import {
  chainRange,
  checkpointsRange,
  countChangesRange,
  countsRange,
  dirtyRange,
  dueKinds,
  dueRange,
  fenceRowKeys,
  indexPrefix,
  journalRange,
  kindRange,
  metaRowKey,
  nextFileKey,
  objectsRange,
  type RowRange,
  rowAfter,
  spaceRange,
  valueFilesRange,
  valuesOfRange
} from './keys.ts'

/**
 * The rows that a clone keeps: the objects, and the rows that only describe them. Every other row speaks for the source.
 * With its ballot rows, for example, the clone would vote at once, although it lacks the writes that the source has missed.
 */
const keptRanges: readonly RowRange[] = [
  objectsRange,
  valuesOfRange(objectsRange),
  valueFilesRange,
  kindRange(indexPrefix),
  ...dueKinds.map((kind) => kindRange(dueRange(kind).from.readUInt8())),
  countsRange,
  countChangesRange,
  spaceRange,
  // These spare the start a recount, and are the evidence of rows that the source has lost.
  checkpointsRange,
  journalRange,
  dirtyRange,
  chainRange,
  ...[metaRowKey(tombstoneCountName), nextFileKey, ...fenceRowKeys].map((from) => ({
    from,
    to: rowAfter(from)
  }))
].sort((a, b) => compareBytes(a.from, b.from))

/** A batch ends with the slice that reaches this number. Each batch waits for a sync, and a source may have millions of hints. */
const deletionsPerBatch = 4096

/**
 * Turns the copy of a twin's database into that of a wiped node whose rows have already arrived. It deletes every row
 * between the kept ranges, also one of an unknown kind, and reads no other row. Pass the database from `openBatchChain`,
 * or the next start takes the deletions for damage.
 */
export async function dropSourceRecords(database: Database): Promise<void> {
  let from: Buffer = Buffer.of(0)
  for (const kept of keptRanges) {
    if (compareBytes(from, kept.from) < 0) await dropRange(database, { from, to: kept.from })
    if (compareBytes(from, kept.to) < 0) from = kept.to
  }
  await dropRange(database, { from, to: Buffer.of(0xff) })
}

async function dropRange(database: Database, range: RowRange): Promise<void> {
  const keys: Buffer[] = []
  const flush = () => database.batch(keys.splice(0).map((key) => ({ type: 'del', key })))
  let bytes = 0
  for await (const rows of slicesOf(database, range)) {
    bytes += bytesOfRows(rows)
    if (keys.push(...rows.map(([key]) => key)) >= deletionsPerBatch) await flush()
  }
  if (keys.length > 0) await flush()
  // The space counters do not know of these rows, so the node would not reclaim them, and its scans would have to skip them.
  if (bytes > sliceBytesMax) await database.levels?.compact(range, Infinity)
}
