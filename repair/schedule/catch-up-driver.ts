import { assert } from '../../core/assert.ts'
import type { Clock, RandomSource } from '../../core/ports.ts'
import { backoffMs } from '../../core/waiting.ts'
import type { Ring } from '../../ring/ring.ts'
import type { SessionOutcome } from '../anti-entropy/session-outcome.ts'
import type { OutgoingSessions, SessionRequest } from './outgoing-sessions.ts'
import type { QueueEntry } from './session-queue.ts'

/**
 * The goals of one kind for which this node catches up with its peers. They decide which sessions are needed and what a
 * session proves. The driver decides when the sessions run.
 */
export interface CatchUpGoals {
  /** The rank of the sessions in the queue, and the name under which they are reported. */
  readonly kind: 'ballots' | 'membership'
  /** Settles the goals that need no session, and returns the sessions that would help now, the most urgent first. */
  review(): readonly WantedCatchUp[]
  /** Chooses the partitions of a session among the wanted ones that are in no other session. */
  begin(peer: string, free: readonly number[]): PlannedCatchUp
}

export type WantedCatchUp = Pick<SessionRequest, 'peer' | 'partitions'>

/** A session that is about to start. Without partitions, it does not start. */
export interface PlannedCatchUp extends Pick<SessionRequest, 'partitions' | 'lowBounds' | 'scope'> {
  /**
   * Called when the session has ended and its watermarks are staged. The ring may have changed meanwhile. `failures` counts
   * the sessions in a row with this peer in which no partition has caught up.
   */
  conclude(outcome: SessionOutcome, failures: number): void
}

export interface CatchUpDriverOptions {
  readonly clock: Clock
  readonly random: RandomSource
  readonly ring: () => Ring
  /** Stages the watermarks that sessions have brought. */
  readonly flushWatermarks: () => void
}

/** The failed sessions with one peer. */
interface Backoff {
  readonly ring: Ring
  readonly failures: number
  /** Monotonic. */
  readonly untilMs: number
}

const retry = { minMs: 100, maxMs: 2000 }

/** Runs the catch-ups of a membership change, or those of consistent buckets, and retries a peer with backoff. */
export class CatchUpDriver {
  readonly #options: CatchUpDriverOptions
  readonly #outgoing: OutgoingSessions
  readonly #goals: CatchUpGoals
  /** By peer. */
  readonly #backoffs = new Map<string, Backoff>()

  constructor(options: CatchUpDriverOptions, outgoing: OutgoingSessions, goals: CatchUpGoals) {
    this.#options = options
    this.#outgoing = outgoing
    this.#goals = goals
  }

  /** Returns the entries for the session queue. */
  queued(): QueueEntry[] {
    return this.#goals.review().map(({ peer, partitions }) => ({
      peer,
      partitions,
      reason: this.#goals.kind,
      dueMs: this.#backoffOf(peer)?.untilMs ?? 0,
      start: (free) => void this.#run(peer, free)
    }))
  }

  async #run(peer: string, free: readonly number[]): Promise<void> {
    const goals = this.#goals
    const { clock, random, flushWatermarks } = this.#options
    const ring = this.#options.ring()
    const { conclude, ...request } = goals.begin(peer, free)
    if (request.partitions.length === 0) return
    assert(
      request.partitions.every((partition) => this.#outgoing.isFree(partition)),
      'a partition is in at most one outgoing session'
    )
    const outcome = await this.#outgoing.run({ ...request, peer, catchesUp: true }, goals.kind)
    flushWatermarks()

    const hasHelped = request.partitions.some((partition) => hasCaughtUp(outcome, partition))
    const failures = hasHelped ? 0 : (this.#backoffOf(peer)?.failures ?? 0) + 1
    const untilMs = hasHelped ? 0 : clock.monotonic() + backoffMs(failures, retry, random)
    this.#backoffs.set(peer, { ring, failures, untilMs })
    conclude(outcome, failures)
  }

  /** The failures of an earlier ring epoch do not count, because the change of the ring may have caused them. */
  #backoffOf(peer: string): Backoff | undefined {
    const backoff = this.#backoffs.get(peer)
    return backoff?.ring === this.#options.ring() ? backoff : undefined
  }
}

export function hasCaughtUp({ partitions }: SessionOutcome, partition: number): boolean {
  return partitions.get(partition)?.verdict === 'caughtUp'
}
