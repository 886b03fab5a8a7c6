import { noBytes } from '../../../core/bytes.ts'
import { AnnealError, DecodeError } from '../../../core/errors.ts'
import { LatencyHistogram } from '../../../core/latency-histogram.ts'
import { type Trace, traceDisk } from '../../../core/trace.ts'
import { tooLate, withTimeLimit } from '../../../core/waiting.ts'
import { DamagedRowError } from '../../../storage/rows/damage.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import type { Row } from '../../../storage/rows/row-codec.ts'
import { decodeForeignObject } from '../../../storage/versions/object-codec.ts'
import { hashObject } from '../../../storage/versions/version.ts'
import { peerWaitMs } from '../../peers/link-memory.ts'
import type { Outcome } from '../../peers/link-requests.ts'
import { reservedVersions, unreservedBytes } from '../../replica/replica-service.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { readFailureOf } from '../peer-outcome.ts'
import type { ReadAnswer, VersionsAnswer } from './read-tally.ts'

/** A read of one node's row or, with `fallback`, of the hints that it holds for the key. */
export interface NodeRead {
  readonly node: string
  readonly key: ObjectKey
  readonly fallback: boolean
  readonly deadlineMs: number
  /** A copy that the coordinator has. A peer with an equal one answers "same" and sends no object. */
  readonly own: VersionsAnswer | null
  /** The memory that the coordinator has reserved for a large object, or 0. */
  readonly reservedBytes: number
  readonly trace?: Trace | undefined
}

/** `withheld`: the node's object is large, and exceeds the reservation. */
export type NodeAnswer = ReadAnswer | { readonly kind: 'withheld'; readonly bytes: number }

const speculationPercentile = 0.99
const speculationMinMs = 5
const speculationMaxMs = 1000
const latencyWindow = 2048
const percentileEvery = 32
const absent: VersionsAnswer = { kind: 'versions', versions: [], objectHash: hashObject([]) }

/** Reads a key from one node, local or remote, and measures how long the peers in this region take. */
export class ReplicaReader {
  readonly latency = new LatencyHistogram()
  readonly #context: CoordinatorContext
  #replies = 0
  #slowMs = 0

  constructor(context: CoordinatorContext) {
    this.#context = context
  }

  /** How long a read waits for these replicas before it asks one more. */
  speculationDelayMs(asked: readonly string[]): number {
    const { peers, cluster } = this.#context
    const far = asked.filter((id) => cluster.isFar(id))
    const farMs = Math.max(0, ...far.map((id) => peers.roundTripTo(id).boundMs))
    return farMs + Math.min(speculationMaxMs, Math.max(speculationMinMs, this.#slowMs * 2))
  }

  /** Reads from one node. It answers at once from this node's cache, and otherwise by the deadline. */
  read(read: NodeRead): NodeAnswer | Promise<NodeAnswer> {
    const { selfId, store, hintStore } = this.#context
    if (read.node !== selfId) return this.#readPeer(read)
    const use = () => this.#readLocal(read)
    const values = (row: Row) => reservedVersions(row, read.reservedBytes)
    const answer = read.fallback
      ? hintStore.withAllHints(read.key, use)
      : store.withRows(read.key, { row: true, values }, use)
    return answer instanceof Promise ? this.#awaitDisk(read, answer) : answer
  }

  async #readPeer(read: NodeRead): Promise<NodeAnswer> {
    const { peers, cluster, clock } = this.#context
    const { node, fallback, own, reservedBytes, trace } = read
    const { bucket, key } = read.key
    const objectHash = own?.objectHash ?? noBytes
    const sentMs = clock.monotonic()
    const leftMs = read.deadlineMs - sentMs
    const isLarge = reservedBytes > 0
    const waitMs = isLarge ? peerWaitMs(leftMs) : 0
    const request = {
      kind: 'read',
      bucket,
      key,
      objectHash,
      fallback,
      reservedBytes,
      waitMs
    } as const
    // A large object would block the small channel.
    const channel = isLarge ? 'bulk' : 'small'
    const outcome = await peers.ask(node, channel, request, leftMs, { trace })
    const isUsual = outcome.kind === 'readReply' && !isLarge && !cluster.isFar(node)
    if (isUsual) this.#observe(clock.monotonic() - sentMs)
    return toAnswer(outcome, own)
  }

  #observe(durationMs: number): void {
    if (this.#replies++ % latencyWindow === 0) this.latency.reset()
    this.latency.observe(durationMs)
    if (this.#replies < percentileEvery || this.#replies % percentileEvery === 0) {
      this.#slowMs = this.latency.percentileMs(speculationPercentile)
    }
  }

  async #awaitDisk(read: NodeRead, answer: Promise<NodeAnswer>): Promise<NodeAnswer> {
    const { deadlines, clock } = this.#context
    try {
      const leftMs = read.deadlineMs - clock.monotonic()
      const loaded = await withTimeLimit(deadlines, leftMs, traceDisk(read.trace, answer))
      return loaded === tooLate ? { kind: 'timeout' } : loaded
    } catch (thrown) {
      return { kind: AnnealError.from(thrown).code === 'overloaded' ? 'overloaded' : 'failed' }
    }
  }

  #readLocal({ key, fallback, reservedBytes }: NodeRead): NodeAnswer {
    const { store, hintStore, standings } = this.#context
    try {
      if (fallback) {
        const versions = hintStore.heldFor(key)
        const bytes = unreservedBytes(versions, reservedBytes)
        if (bytes > 0) return { kind: 'withheld', bytes }
        return { kind: 'versions', versions, objectHash: hashObject(versions) }
      }
      if (!standings.may('serve', key)) return { kind: 'not_ready' }
      const row = store.read(key)
      const mayLackWrites = standings.mayLackWrites(key)
      if (row === null) return { ...absent, mayLackWrites }
      const bytes = unreservedBytes(row.versions, reservedBytes)
      if (bytes > 0) return { kind: 'withheld', bytes }
      const versions = store.withValues(key, row.versions)
      return { kind: 'versions', versions, objectHash: row.objectHash, mayLackWrites }
    } catch (thrown) {
      if (thrown instanceof DamagedRowError) return { kind: 'damaged' }
      // The store has failed and this node is about to stop. Other replicas can still answer.
      if (thrown instanceof AnnealError) return { kind: 'failed' }
      throw thrown
    }
  }
}

function toAnswer(outcome: Outcome, own: VersionsAnswer | null): NodeAnswer {
  if (outcome.kind !== 'readReply') return { kind: readFailureOf(outcome) }
  const { object, watermark, mayLackWrites } = outcome
  if (outcome.damaged) return { kind: 'damaged' }
  if (outcome.withheldBytes > 0) return { kind: 'withheld', bytes: outcome.withheldBytes }
  if (outcome.same) return own ? { ...own, mayLackWrites } : { kind: 'failed' }
  if (object.length === 0) return { ...absent, watermark, mayLackWrites }
  try {
    const versions = decodeForeignObject(object)
    return {
      kind: 'versions',
      versions,
      objectHash: hashObject(versions),
      watermark,
      mayLackWrites
    }
  } catch (thrown) {
    if (thrown instanceof DecodeError) return { kind: 'failed' }
    throw thrown
  }
}
