import { assert } from '../../core/assert.ts'
import { AnnealError } from '../../core/errors.ts'
import type { Clock } from '../../core/ports.ts'
import type { InitiatorSession } from '../anti-entropy/initiator.ts'
import { gaveWay, mustGiveWay, type RepairHealth } from '../anti-entropy/session-limits.ts'
import {
  noCounters,
  noProgress,
  type SessionCounters,
  type SessionOutcome,
  type SessionProgress
} from '../anti-entropy/session-outcome.ts'
import type { SessionSpec } from '../anti-entropy/session-spec.ts'
import type { Ledger } from './ledger.ts'
import { RunExplanation } from './run-explanation.ts'

export type SessionRequest = Omit<SessionSpec, 'table' | 'connectedSinceMs'>

export interface OutgoingSessionsOptions {
  readonly clock: Clock
  readonly health: RepairHealth
  readonly concurrency: number
  readonly ring: () => { readonly partitions: number }
  /** Fetches the reports that bound what the next session can prove, from `peer` in any case. Resolves with the silent members. */
  readonly refreshReports: (isBackground: boolean, peer?: string) => Promise<readonly string[]>
  readonly startSession: (request: SessionRequest) => Session
  readonly onSessionEnd: (session: EndedSession) => void
}

type Session = Pick<InitiatorSession, 'counters' | 'cancel' | 'ended'> &
  Partial<Pick<InitiatorSession, 'progress'>>

export type EndedSession = Pick<Entry, 'run' | 'request' | 'startedAtMs'> &
  SessionOutcome & { readonly descent: RunExplanation }

/** A session that has not ended yet. */
interface RunningSession extends Omit<Entry, 'session' | 'cancelReason' | 'startedMs'> {
  readonly counters: SessionCounters
  readonly progress: () => SessionProgress
}

interface Entry {
  readonly peer: string
  /** The repair run that wants the session; null for background repair. */
  readonly run: string | null
  /** Wall clock. */
  readonly startedAtMs: number
  /** Monotonic. */
  readonly startedMs: number
  readonly request: SessionRequest
  readonly unfinished: Set<number>
  /** Null while the reports are being fetched. */
  session: Session | null
  cancelReason: string | null
}

/**
 * The anti-entropy sessions that this node initiates. There is at most one per peer, because a
 * second would only wait for the partitions of the first.
 */
export class OutgoingSessions {
  readonly #options: OutgoingSessionsOptions
  readonly #ledger: Ledger
  readonly #byPeer = new Map<string, Entry>()

  constructor(options: OutgoingSessionsOptions, ledger: Ledger) {
    this.#options = options
    this.#ledger = ledger
  }

  get freeSlots(): number {
    return this.#options.concurrency - this.#byPeer.size
  }

  get inFlight(): RunningSession[] {
    return [...this.#byPeer.values()].map(
      ({ peer, run, startedAtMs, request, unfinished, session }) => ({
        peer,
        run,
        startedAtMs,
        request,
        unfinished,
        counters: session?.counters ?? noCounters,
        progress: () => session?.progress ?? noProgress
      })
    )
  }

  isRunningWith(peer: string): boolean {
    return this.#byPeer.has(peer)
  }

  isFree(partition: number): boolean {
    return ![...this.#byPeer.values()].some(({ unfinished }) => unfinished.has(partition))
  }

  /** Whether the partition is in a session with a peer within reach. A session with another peer may have to give way. */
  isTaken(partition: number): boolean {
    const { isWithinReach } = this.#options.health
    return this.#byPeer
      .values()
      .some(({ peer, unfinished }) => unfinished.has(partition) && isWithinReach(peer))
  }

  /** Cancels the sessions with slow peers that have the partitions or the slot which a session with this peer needs. */
  makeWayFor(peer: string, partitions: readonly number[]): void {
    const { health, clock } = this.#options
    for (const entry of this.#byPeer.values()) {
      if (!mustGiveWay(health, entry, peer, clock.monotonic())) continue
      if (this.freeSlots === 0 || partitions.some((one) => entry.unfinished.has(one)))
        cancel(entry, gaveWay(entry.peer))
    }
  }

  /** Runs a session and records each partition in the ledger as it finishes. A failure is an outcome. */
  async run(request: SessionRequest, run: string | null): Promise<SessionOutcome> {
    const { peer } = request
    const { clock } = this.#options
    assert(!this.#byPeer.has(peer), 'a node initiates one session at a time with each peer')
    const entry: Entry = {
      peer,
      run,
      startedAtMs: clock.now(),
      startedMs: clock.monotonic(),
      request,
      unfinished: new Set(request.partitions),
      session: null,
      cancelReason: null
    }
    // A dry run proves nothing, so it must not clear any priority mark.
    const since = request.dryRun ? 0 : this.#ledger.lastMark
    const onReleased = (outcomes: SessionOutcome['partitions']) => {
      const fresh = new Map([...outcomes].filter(([id]) => entry.unfinished.delete(id)))
      this.#ledger.record(peer, fresh, { since, nowMs: clock.now() })
      request.onReleased?.(fresh)
    }
    this.#byPeer.set(peer, entry)
    const descent = new RunExplanation(this.#options.ring().partitions)
    const observer = descent.observerOf(peer, request.observer)
    const outcome = await this.#perform(entry, { ...request, observer, onReleased })
    this.#byPeer.delete(peer)
    onReleased(outcome.partitions)
    this.#options.onSessionEnd({
      ...outcome,
      run,
      request,
      descent,
      startedAtMs: entry.startedAtMs
    })
    return outcome
  }

  cancelAll(reason: string): void {
    for (const entry of this.#byPeer.values()) cancel(entry, reason)
  }

  /** Cancels the sessions of one repair run. A `run` of null means background repair. */
  cancelRun(run: string | null, reason: string): void {
    for (const entry of this.#byPeer.values()) if (entry.run === run) cancel(entry, reason)
  }

  async #perform(entry: Entry, request: SessionRequest): Promise<SessionOutcome> {
    try {
      // Reports must be older than the snapshots that prove them, so they come first.
      const { refreshReports } = this.#options
      const needed = request.catchesUp ? request.peer : undefined
      const isBackground = entry.run === null || needed !== undefined
      const silent = request.dryRun ? [] : await refreshReports(isBackground, needed)
      if (entry.cancelReason !== null) return notStarted('cancelled', entry.cancelReason)
      // A new replica adopts the peer's floor only up to these reports. With old ones, it would be behind at once.
      if (request.catchesUp && silent.includes(request.peer)) {
        return notStarted('busy', 'the peer has not sent its reports yet')
      }
      entry.session = this.#options.startSession(request)
      return await entry.session.ended
    } catch (thrown) {
      return notStarted('failed', AnnealError.from(thrown).message)
    }
  }
}

function cancel(entry: Entry, reason: string): void {
  entry.cancelReason ??= reason
  entry.session?.cancel(reason)
}

function notStarted(end: 'cancelled' | 'failed' | 'busy', reason: string): SessionOutcome {
  return { end, reason, partitions: new Map(), recomputed: [], counters: noCounters }
}
