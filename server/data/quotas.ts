import { compareBytes } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import type { TimerHandle } from '../../core/ports.ts'
import { type Count, noCount } from '../../storage/counts/count-table.ts'
import { hasQuota, type QuotaName } from '../cluster/buckets/bucket-record.ts'
import type { CoordinatorContext } from '../quorum/coordinator-context.ts'
import { listedNamesMax, sumBucketSizes } from '../quorum/list/bucket-sizes.ts'
import { fitInListing } from '../quorum/list/local-scan.ts'

/** How much of one quota a bucket uses. */
export interface QuotaUse {
  readonly bucket: string
  readonly quota: QuotaName
  /** Keys or bytes, like `limit`. */
  readonly used: number
  readonly limit: number
}

type Size = Pick<Count, 'keys' | 'bytes'>

/** What this node last knew of a bucket with a quota. */
interface KnownSize {
  readonly generation: number
  size: Size
  /** The partitions that the last measurement could not count, and their part of the size. */
  missing: { readonly partitions: string; readonly size: Size }
  /** The bucket is new, or this node has taken a write for it since its last measurement. */
  isUrgent: boolean
}

const noneMissing = { partitions: '', size: noCount }
const intervalMsMin = 1000
/** A measurement asks each member once. The interval grows with that work, so a node does no more of it in a large cluster. */
const msPerMember = 20
const msPerMemberAndBucket = 1

/**
 * Keeps the last known size of each bucket that has a quota (docs/internals/requests.md#quotas-and-rates). It measures in the background, so no write
 * waits for it. A cluster without quotas pays nothing.
 */
export class Quotas {
  readonly #context: CoordinatorContext
  /** By name. The bucket whose measurement is the oldest comes first. */
  readonly #known = new Map<string, KnownSize>()
  /** The measurement that runs or has run last. It never rejects. */
  #latest = Promise.resolve()
  /** Whether `#latest` has yet to begin. */
  #isQueued = false
  #timer: TimerHandle | null = null
  #isRunning = false

  constructor(context: CoordinatorContext) {
    this.#context = context
    context.cluster.buckets.onChange((buckets) => this.#follow(buckets))
  }

  start(): void {
    this.#isRunning = true
    this.#follow(this.#context.cluster.buckets.keys())
    void this.measure()
  }

  stop(): void {
    this.#isRunning = false
    this.#context.timers.clear(this.#timer)
  }

  /** The buckets that have a quota. */
  get buckets(): MapIterator<string> {
    return this.#known.keys()
  }

  /** Notes a write to a bucket, and returns the quota that the bucket has reached, or null. */
  noteWrite(bucket: string): QuotaName | null {
    const known = this.#known.get(bucket)
    if (known === undefined) return null
    known.isUrgent = true
    const reached = this.#usesOf(bucket, known).find(({ used, limit }) => used >= limit)
    return reached?.quota ?? null
  }

  /** Lists all quotas, the fullest first. */
  get uses(): QuotaUse[] {
    return [...this.#known]
      .flatMap(([bucket, known]) => this.#usesOf(bucket, known))
      .sort((a, b) => b.used / b.limit - a.used / a.limit)
  }

  /** Starts a measurement after the one that is running, and resolves when it has ended. */
  measure(): Promise<void> {
    if (!this.#isQueued) this.#latest = this.#latest.then(() => this.#measureSome())
    this.#isQueued = true
    return this.#latest
  }

  #usesOf(bucket: string, { size }: KnownSize): QuotaUse[] {
    const { maxKeys, maxBytes } = this.#context.cluster.propertiesOf(bucket)
    const uses: QuotaUse[] = []
    if (maxBytes) uses.push({ bucket, quota: 'maxBytes', used: size.bytes, limit: maxBytes })
    if (maxKeys) uses.push({ bucket, quota: 'maxKeys', used: size.keys, limit: maxKeys })
    return uses
  }

  /** Follows the records of these buckets. A new quota or a new generation starts with the size 0, and is measured at once. */
  #follow(buckets: Iterable<string>): void {
    const { cluster } = this.#context
    for (const bucket of buckets) {
      const { generation, properties } = cluster.bucketRecord(bucket)
      if (!hasQuota(properties)) this.#known.delete(bucket)
      else if (this.#known.get(bucket)?.generation !== generation) {
        this.#known.set(bucket, { generation, size: noCount, missing: noneMissing, isUrgent: true })
        void this.measure()
      }
    }
  }

  /** Measures as many buckets as one request can name: the urgent ones, and then those that have waited longest. */
  async #measureSome(): Promise<void> {
    const { cluster, timers } = this.#context
    this.#isQueued = false
    timers.clear(this.#timer)
    if (!this.#isRunning || this.#known.size === 0) return
    const first = [...this.#known]
      .sort(([, a], [, b]) => Number(b.isUrgent) - Number(a.isUrgent))
      .slice(0, listedNamesMax)
      .map(([bucket, known]) => ({ bucket, known, name: Buffer.from(bucket) }))
    const chosen = fitInListing(first, ({ name }) => name)
    for (const { known } of chosen) known.isUrgent = false
    const list = chosen.map(({ name }) => name)
    const { sizes, next, uncounted } = await sumBucketSizes(this.#context, { list }, () => false)
    for (const { bucket, known, name } of chosen) {
      const isCounted = next === null || compareBytes(name, next) < 0
      if (!isCounted || this.#known.get(bucket) !== known) continue
      noteSize(known, sizes.get(bucket) ?? noCount, uncounted.join())
      this.#known.delete(bucket)
      this.#known.set(bucket, known)
    }
    const workMs =
      cluster.ring.memberIds.length * (msPerMember + chosen.length * msPerMemberAndBucket)
    if (this.#isRunning)
      this.#timer = timers.set(() => void this.measure(), Math.max(intervalMsMin, workMs))
  }
}

/** Partitions that go out of reach keep their last known size, which is what the sum has lost. Otherwise a full bucket would reopen. */
function noteSize(known: KnownSize, counted: Size, partitions: string): void {
  const lost = (name: keyof Size) => Math.max(0, known.size[name] - counted[name])
  if (partitions === '') known.missing = noneMissing
  else if (partitions !== known.missing.partitions)
    known.missing = { partitions, size: { keys: lost('keys'), bytes: lost('bytes') } }
  const { keys, bytes } = known.missing.size
  known.size = { keys: counted.keys + keys, bytes: counted.bytes + bytes }
}

/** Returns the error for a write to a full bucket. `subject` names the bucket in the message. */
export function quotaExceeded(subject: string, quota: QuotaName): AnnealError {
  const message = `${subject} has reached its quota ${quota}, so nothing was stored: delete keys, or raise the quota with \`anneal bucket\``
  return new AnnealError('quota_exceeded', message, { quota, stored: false, applied: false })
}
