import { equalBytes, noBytes } from '../../../core/bytes.ts'
import { DecodeError } from '../../../core/errors.ts'
import { sliceRowsMax } from '../../../core/limits.ts'
import { partitionRange, type RowRange } from '../../../storage/rows/keys.ts'
import { modeOf } from '../../../storage/rows/stored-bucket.ts'
import { merge } from '../../../storage/versions/merge.ts'
import { liveVersions } from '../../../storage/versions/repeated-writes.ts'
import type { KeysListed, ListedKey, ListKeysRequest } from '../../peers/codec/frames.ts'
import { behindError } from '../../replica/local-replica.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'

const slicesPerRequestMax = 64

/**
 * Lists this node's rows of a bucket in one partition, in row order and including tombstones. With
 * `hintsFor` it lists the hints for that replica. Hints and damaged rows are listed without a hash,
 * which makes the coordinator read the key.
 *
 * Errors: `not_ready` if this node is behind in the partition; DecodeError.
 */
export async function scanLocal(
  context: CoordinatorContext,
  { bucket, prefix, partition, from, limit, nowMs, hintsFor }: ListKeysRequest,
  peer: string | null
): Promise<KeysListed> {
  const { cluster, standings } = context
  const { partitions } = cluster.ring
  if (partition >= partitions) throw new DecodeError(`partition ${partition} of ${partitions}`)
  if (hintsFor === '' && !(await standings.mayServeAfterStartup(partition, peer)))
    throw behindError()
  const range = partitionRange(partition, partitions)
  const keys: ListedKey[] = []
  let next: Buffer | null = from.length === 0 ? range.from : Buffer.from(from)
  for (let slices = 0; next !== null && slices < slicesPerRequestMax; slices++) {
    const slice = await readSlice(context, hintsFor, { from: next, to: range.to })
    for (const { key, row } of slice.rows) {
      if (!equalBytes(key.bucket, bucket)) continue
      if (!equalBytes(key.key.subarray(0, prefix.length), prefix)) continue
      if (keys.length >= limit) return { kind: 'keysListed', keys, next: key.row }
      const visible = merge(row?.versions ?? [], [], modeOf(key))
      const live = liveVersions(visible, nowMs).length > 0
      keys.push({ key: key.key, objectHash: row?.objectHash ?? noBytes, live, row: key.row })
    }
    next = slice.next
  }
  return { kind: 'keysListed', keys, next: next ?? noBytes }
}

async function readSlice(context: CoordinatorContext, hintsFor: string, range: RowRange) {
  if (hintsFor === '') return context.store.scan(range, sliceRowsMax)
  const { keys, next } = await context.hintStore.scanKeys(hintsFor, range, sliceRowsMax)
  return { rows: keys.map((key) => ({ key, row: null })), next }
}
