import { assert } from '../../../core/assert.ts'
import { AnnealError } from '../../../core/errors.ts'
import { distinct, sumOf } from '../../../core/lists.ts'
import { ascending } from '../../../core/order.ts'
import type { Clock } from '../../../core/ports.ts'
import { partitionOf } from '../../../ring/ring-position.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import type { Dot } from '../../../storage/versions/version-vector.ts'
import type { SessionReplica } from '../anti-entropy-replica.ts'
import { encodeRows, rowBytes } from '../column-codec.ts'
import {
  type AntiEntropyResponse,
  checkMessage,
  dataBytesOf,
  decodeResponse,
  encodeRequest,
  fetchesRows,
  laneCount,
  type RequestStep,
  sessionIdBytes
} from '../messages.ts'
import { PeerFacts } from '../peer-facts.ts'
import { noCounters, type PartitionOutcome } from '../session-outcome.ts'
import type { FactName, ShippedRow } from '../session-replica.ts'
import { SessionWorker } from '../session-worker.ts'
import {
  type MutableSessionCounters,
  type PartitionPhase,
  PartitionProgress
} from './partition-progress.ts'
import { type InitiatorOptions, sendWithRetries } from './request-retry.ts'

export interface SessionSpec {
  readonly peer: string
  /** The partitions to compare. A partition that another session of this node has locked ends as `busy`. */
  readonly partitions: readonly number[]
  /** The report table to prove. It must be older than every snapshot of the session. */
  readonly table: FactName
  /** When the two nodes connected, by the wall clock. An earlier write cannot still be in transit between them. */
  readonly connectedSinceMs: number
  /** Counts differences, but ships and proves nothing. */
  readonly dryRun?: boolean
  /**
   * Makes the session a catch-up, which fills a partition or completes a layout. It fetches every write that the peer
   * had at the start, and requires a peer that is not behind. It does not wait for the two to be equal: clients may
   * keep writing, and the peer's disk may be full. It therefore records no proof of the pair.
   */
  readonly catchesUp?: boolean
  /** By partition, the peer's low bound that a catch-up is to adopt. The peer must judge this node's versions below it. */
  readonly lowBounds?: ReadonlyMap<number, number>
  /** Partitions whose trees both sides first recompute from the rows. */
  readonly recompute?: readonly number[]
  /** Receives the partitions that are finished and unlocked while the session continues. */
  readonly onReleased?: (outcomes: ReadonlyMap<number, PartitionOutcome>) => void
}

/**
 * The time after which a pass starts no further partition, so that the finished ones get their proofs. Filling a new
 * disk can take days, and each proven partition already serves reads.
 */
export const passMs = 30_000

/** An upper bound for the frame around a message, which counts as index bytes. */
const frameBytes = 50
/** Up to this size, a message is charged to the repair budget only by a node that ships rows in it. */
const freeBytesMax = 16 * 1024
const factAttemptsMax = 3
const pausesMax = 5
const pauseMs = 1000

type ResponseTo<Step extends RequestStep> = Pick<AntiEntropyResponse, 'rows'> &
  Extract<AntiEntropyResponse['step'], { case: Step['case'] }>

/** The state that the steps of an initiator's session share. */
export class SessionContext {
  readonly id: Uint8Array
  readonly spec: SessionSpec
  readonly replica: SessionReplica
  readonly clock: Clock
  readonly worker: SessionWorker
  readonly facts: PeerFacts
  readonly counters: MutableSessionCounters = { ...noCounters }
  /** The partitions of the session, in ascending order. */
  readonly partitions = new Map<number, PartitionProgress>()
  /** Partitions whose trees both sides have recomputed. */
  readonly recomputed: number[] = []
  /** Versions that this node has quarantined and not yet reported to the peer. */
  readonly quarantined: { readonly key: ObjectKey; readonly dots: readonly Dot[] }[] = []
  /** The monotonic time at which the latest OpenRequest was made. */
  openedAtMs = 0
  readonly #options: InitiatorOptions
  #requests = 0

  constructor(options: InitiatorOptions, spec: SessionSpec, locked: readonly number[]) {
    this.#options = options
    this.id = options.random.bytes(sessionIdBytes)
    this.spec = spec
    this.replica = options.replica
    this.clock = options.clock
    this.worker = new SessionWorker(options, spec.peer)
    this.facts = new PeerFacts(options.replica)
    for (const partition of locked.toSorted(ascending)) {
      this.partitions.set(partition, new PartitionProgress(partition, this.counters))
    }
  }

  inPhase(...phases: readonly PartitionPhase[]): PartitionProgress[] {
    return [...this.partitions.values()].filter(({ phase }) => phases.includes(phase))
  }

  progressOf(partition: number): PartitionProgress {
    const progress = this.partitions.get(partition)
    assert(progress !== undefined, 'the partition belongs to the session')
    return progress
  }

  partitionOf({ key }: ShippedRow): number {
    return partitionOf(key.ringPosition, this.replica.partitionCount)
  }

  /**
   * Sends one step about some open partitions. If the peer finds the request stale, this restarts the partitions and
   * resolves with null.
   *
   * Errors: DecodeError, and those of `sendWithRetries`.
   */
  async request<Step extends RequestStep>(
    step: Step,
    about: readonly number[] = [],
    rows: readonly ShippedRow[] = [],
    isPage = false
  ): Promise<ResponseTo<Step> | null> {
    const { worker, facts, counters, spec } = this
    const partitions = distinct(about)
    const frame = encodeRequest({
      session: this.id,
      forVotes: this.replica.isForVotes,
      number: ++this.#requests,
      partitions,
      snapshots: partitions.map((partition) => this.progressOf(partition).snapshot),
      rows: encodeRows(rows, isPage),
      facts: facts.takeRequested(),
      wantedFacts: facts.wanted(factAttemptsMax),
      step
    })
    const isFree = rows.length === 0 && frame.payload.length <= freeBytesMax
    const charged = isFree ? 0 : frame.payload.length
    if (charged > 0 || fetchesRows(step)) await worker.reserve(charged)
    const isSlow = step.case === 'verify' || fetchesRows(step)
    const reply = await sendWithRetries(this.#options, worker, spec.peer, frame, isSlow)
    if (reply.payload.length > freeBytesMax) worker.charge(reply.payload.length)

    const response = decodeResponse(reply)
    const dataBytes = dataBytesOf(response) + (step.case === 'transfer' ? sumOf(rows, rowBytes) : 0)
    counters.roundTrips++
    counters.indexBytes += frame.payload.length + reply.payload.length + 2 * frameBytes - dataBytes
    facts.learn(response.facts)
    facts.requested(response.wantedFacts)
    if (response.step.case === 'stale') {
      this.restart(partitions)
      return null
    }
    checkMessage(response.step.case === step.case, `expected a response to ${step.case}`)
    return { ...response.step, rows: response.rows } as ResponseTo<Step>
  }

  /** Restarts partitions after a stale request. */
  restart(partitions: Iterable<number>): void {
    for (const partition of partitions) {
      this.progressOf(partition).restart('the peer no longer has the session or its snapshot')
    }
  }

  /** Waits after `pauses` empty responses in a row. Errors: `overloaded`, which frees the partitions for other peers. */
  waitForPausedPeer(pauses: number): Promise<void> {
    if (pauses <= pausesMax) return this.worker.sleep(pauseMs)
    throw new AnnealError('overloaded', 'the peer ships no rows because its repair is paused')
  }
}

/** Processes `laneCount` items at a time. */
export async function inLanes<T>(items: Generator<T>, work: (item: T) => Promise<void>) {
  const lane = async () => {
    for (const item of items) await work(item)
  }
  await Promise.all(Array.from({ length: laneCount }, lane))
}
