import { AnnealError } from '../../core/errors.ts'
import { tooLate, withTimeLimit } from '../../core/waiting.ts'
import { type Count, noCount } from '../../storage/counts/count-table.ts'
import { rowAfter } from '../../storage/rows/keys.ts'
import type { QuotaName } from '../cluster/buckets/bucket-record.ts'
import type { RequestRecord } from '../process/request-record.ts'
import type { CoordinatorContext } from '../quorum/coordinator-context.ts'
import { sumBucketSizes } from '../quorum/list/bucket-sizes.ts'

interface Measurement {
  readonly startedMs: number
  /** The previous size until the new one has arrived. */
  size: Count | Promise<Count>
}

const intervalMsMin = 1000
/** A measurement asks every member. With many members and buckets, the interval grows to keep this pace. */
const msPerPeerRequest = 2

/**
 * Tells whether a bucket has reached a quota (decision 0103). Only a write to a bucket with a quota starts a measurement,
 * so other buckets and an idle cluster pay nothing.
 */
export class Quotas {
  readonly #context: CoordinatorContext
  /** By generation and name, the oldest first. */
  readonly #measurements = new Map<string, Measurement>()

  constructor(context: CoordinatorContext) {
    this.#context = context
  }

  /** Returns null if the bucket has no quota. Otherwise it resolves with the quota that is reached, if any. Errors: `timeout`. */
  reached(bucket: string, { deadline }: RequestRecord): Promise<QuotaName | undefined> | null {
    const { cluster, deadlines } = this.#context
    const { maxKeys, maxBytes } = cluster.propertiesOf(bucket)
    if (!maxKeys && !maxBytes) return null
    const measured = Promise.resolve(this.#sizeOf(bucket))
    return withTimeLimit(deadlines, deadline.leftMs, measured).then((size) => {
      if (size === tooLate) {
        const message = `the nodes did not report the size of bucket ${JSON.stringify(bucket)} for its quota within ${deadline.timeoutMs} ms: nothing was written; retry`
        throw new AnnealError('timeout', message, { stored: false, applied: false })
      }
      const { keys, bytes } = size
      if (maxBytes && bytes >= maxBytes) return 'maxBytes'
      return maxKeys && keys >= maxKeys ? 'maxKeys' : undefined
    })
  }

  /** A write waits for the measurement only if the bucket has no recent one. */
  #sizeOf(bucket: string): Measurement['size'] {
    const { clock, cluster } = this.#context
    const all = this.#measurements
    const nowMs = clock.monotonic()
    const peerRequests = all.size * cluster.ring.memberIds.length
    const intervalMs = Math.max(intervalMsMin, peerRequests * msPerPeerRequest)
    for (const [id, { startedMs }] of all) {
      if (nowMs - startedMs < 2 * intervalMs) break
      all.delete(id)
    }
    const id = `${cluster.generationOf(bucket).number} ${bucket}`
    const last = all.get(id)
    if (last && nowMs - last.startedMs < intervalMs) return last.size
    const from = Buffer.from(bucket)
    const measured = sumBucketSizes(this.#context, { from, to: rowAfter(from) }, () => false).then(
      ({ sizes }): Count => {
        next.size = sizes.get(bucket) ?? noCount
        return next.size
      }
    )
    const next: Measurement = { startedMs: nowMs, size: last?.size ?? measured }
    all.delete(id)
    all.set(id, next)
    return next.size
  }
}

/** Returns the error for a write to a full bucket. `subject` names the bucket in the message. */
export function quotaExceeded(subject: string, quota: QuotaName): AnnealError {
  const message = `${subject} has reached its quota ${quota}, so nothing was stored: delete keys, or raise the quota with \`anneal bucket\``
  return new AnnealError('quota_exceeded', message, { quota, stored: false, applied: false })
}
