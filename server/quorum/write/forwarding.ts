import { AnnealError } from '../../../core/errors.ts'
import { noteWait } from '../../../core/trace.ts'
import { tooLate } from '../../../core/waiting.ts'
import { kindOfWrite } from '../../../storage/versions/write-kind.ts'
import { Cancellation, type Outcome } from '../../peers/link-requests.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { failureReasonOf, mergeMetadataWith } from '../peer-outcome.ts'
import { resolveQuorum } from '../quorum.ts'
import { writeUnavailable } from '../quorum-errors.ts'
import { TaskSet } from '../task-set.ts'
import { CoordinatorChoice } from './coordinator-choice.ts'
import { sendWrite, toError, toResult } from './forwarding-protocol.ts'
import type { Coordinate, KeyWrite, WriteResult } from './key-write.ts'
import { isRepeatable } from './stamps.ts'
import {
  isRefusal,
  localErrors,
  notStored,
  startedTooLate,
  timedOutBeforeStart,
  unknownOutcome
} from './write-errors.ts'

/** A write that has lost this many coordinators may be the cause, so it goes to no further one. */
const lostCoordinatorsMax = 2

interface ForwardingTerms {
  /** Carries out the write if this node is the best coordinator. */
  readonly coordinateHere: Coordinate
  readonly deadlineMs: number
  /** The replica that has stamped the write. */
  readonly stamper: string | null
  /** A coordinator that got the write before this step, and has failed or is silent. */
  readonly suspect: string | undefined
}

/** The coordinator that got the write last, and the monotonic time at which it counts as silent. */
interface Offer {
  readonly target: string
  readonly silentAtMs: number
}

type Reply =
  | { readonly result: WriteResult }
  | { readonly target: string; readonly failure: Outcome }

/**
 * Offers one step of a forwarded write to one coordinator after another. It moves on if a coordinator refuses. A step that
 * is safe to repeat also moves on if the coordinator is silent for longer than usual (docs/decisions/0042-silent-nodes.md).
 */
export class Forwarding {
  readonly #context: CoordinatorContext
  readonly #write: KeyWrite
  readonly #terms: ForwardingTerms
  readonly #choice: CoordinatorChoice
  readonly #replies: TaskSet<Reply>
  /** The peers that have the write and have not answered. */
  readonly #awaited = new Set<string>()
  /** Frees the large requests to silent coordinators once the client has its answer. */
  readonly #cancellation = new Cancellation()
  /** A coordinator has failed, and may have stored the write. */
  #hasUnknownOutcome = false
  /** How many coordinators have disconnected while they had the write. */
  #lostCoordinators = 0
  /** What the client is told if no further coordinator succeeds. */
  #error: AnnealError | null = null

  constructor(context: CoordinatorContext, write: KeyWrite, terms: ForwardingTerms) {
    this.#context = context
    this.#write = write
    this.#terms = terms
    this.#choice = new CoordinatorChoice(context, write, terms.stamper)
    this.#replies = new TaskSet(context.deadlines)
    if (terms.suspect === undefined) return
    this.#choice.noteTry(terms.suspect)
    this.#hasUnknownOutcome = write.change.kind === 'stamped'
    this.#lostCoordinators = Number(!context.isRunning(terms.suspect))
  }

  /** Errors: those of `WriteCoordinator.write`. */
  async run(): Promise<WriteResult> {
    try {
      for (;;) {
        const offer = this.#mayOffer() ? this.#offerToNext() : null
        if (this.#replies.size === 0) throw this.#forClient(this.#error ?? this.#unavailable())
        const result = await this.#awaitResult(offer)
        if (result !== null) return result
      }
    } finally {
      this.#cancellation.cancel()
    }
  }

  #mayOffer(): boolean {
    const { peers, selfId } = this.#context
    const write = this.#write
    if (this.#error?.code === 'bucket_dropped') return false
    if (this.#lostCoordinators >= lostCoordinatorsMax) return false
    if (this.#mayBeStored && !isRepeatable(write)) return false
    if (this.#leftMs <= 0) this.#error ??= timedOutBeforeStart(write.timeoutMs)
    else if (peers.wasPausedSince(write.wantedMs)) this.#error = startedTooLate(selfId)
    else return true
    return false
  }

  /** Gives the write to the best coordinator that does not have it. Returns null if there is none. */
  #offerToNext(): Offer | null {
    const { selfId, clock } = this.#context
    const { stamper } = this.#terms
    const candidates = this.#choice.candidates().filter((id) => !this.#awaited.has(id))
    const [target] = candidates
    if (target === undefined) return null
    // Only the stamper can keep its reports below a hint on a fallback.
    const sloppy = this.#write.sloppy && (stamper === null || stamper === target)
    const write = { ...this.#write, sloppy, timeoutMs: this.#leftMs }
    this.#choice.noteTry(target)
    this.#replies.add(target === selfId ? this.#coordinateHere(write) : this.#send(target, write))
    const patienceMs =
      isRepeatable(write) && target !== selfId
        ? this.#choice.patienceMs(target, candidates, write.timeoutMs)
        : Infinity
    return { target, silentAtMs: clock.monotonic() + patienceMs }
  }

  /**
   * Waits for the result of any coordinator. Resolves with null when it is time for another offer: the coordinator of
   * `latest` has failed or is silent or, without `latest`, any coordinator has failed.
   */
  async #awaitResult(latest: Offer | null): Promise<WriteResult | null> {
    const { clock, slowPeers, selfId } = this.#context
    for (;;) {
      const silentAtMs = latest?.silentAtMs ?? Infinity
      const reply = await this.#replies.next(silentAtMs - clock.monotonic())
      if (reply === tooLate) {
        if (latest !== null) slowPeers.add(latest.target)
        return null
      }
      if ('result' in reply) return reply.result
      const wasOverloaded = this.#noteFailure(reply.target, reply.failure)
      // A coordinator that was paused may refuse the write long after the client has left and written again.
      if (wasOverloaded && latest?.target !== selfId) await this.#write.stillWanted?.()
      if (latest === null || latest.target === reply.target) return null
    }
  }

  /** If this node fails as the coordinator, no other is tried. */
  async #coordinateHere(write: KeyWrite): Promise<Reply> {
    try {
      return { result: await this.#terms.coordinateHere(write) }
    } catch (thrown) {
      throw this.#forClient(AnnealError.from(thrown))
    }
  }

  async #send(target: string, write: KeyWrite): Promise<Reply> {
    const context = this.#context
    const { clock, slowPeers } = context
    // After a silent coordinator, the wait for that one is what has made the write slow.
    if (this.#awaited.size === 0) noteWait(write.trace, target)
    this.#awaited.add(target)
    const sentMs = clock.monotonic()
    const outcome = await sendWrite(context, target, write, this.#cancellation)
    if (outcome.kind === 'coordinated') {
      if (!write.onlyStamp) slowPeers.forwarding.observe(clock.monotonic() - sentMs)
      return { result: toResult(outcome, target, write) }
    }
    if (failureReasonOf(outcome) === 'epoch') await mergeMetadataWith(context, target, this.#leftMs)
    return { target, failure: outcome }
  }

  /**
   * Returns whether the coordinator has refused the write as overloaded, and so may get it again. Throws an error that any
   * other coordinator would repeat.
   */
  #noteFailure(target: string, failure: Outcome): boolean {
    const reason = failureReasonOf(failure)
    this.#awaited.delete(target)
    if (reason === 'lost') this.#lostCoordinators++
    if (reason === 'epoch') return false
    if (reason === 'unreachable' || reason === 'not_ready') {
      this.#choice.exclude(target)
      return false
    }
    const error = toError(failure, target, this.#write)
    // A refusal must not hide that an earlier coordinator may have stored the write.
    if (!isRefusal(error) || !this.#hasUnknownOutcome) this.#error = error
    if (isRefusal(error) && reason === 'overloaded') return true
    this.#choice.exclude(target)
    if (isRefusal(error)) return false
    this.#hasUnknownOutcome = true
    if (!localErrors.has(error.code)) throw error
    return false
  }

  /** Whether a peer may have created a version. */
  get #mayBeStored(): boolean {
    return !this.#write.onlyStamp && (this.#hasUnknownOutcome || this.#awaited.size > 0)
  }

  /** The client must not be told that nothing was written while an earlier coordinator may have stored the write. */
  #forClient(error: AnnealError): AnnealError {
    const { stored, ...details } = error.details
    if (stored !== false || !this.#mayBeStored) return error
    const message = `a coordinator did not answer, and the write could not be repeated: ${unknownOutcome}`
    return new AnnealError('timeout', message, details)
  }

  #unavailable(): AnnealError {
    const context = this.#context
    const { key, change, w } = this.#write
    const replicas = context.replicasOf(key)
    const quorum = resolveQuorum(context, 'w', w, context.partitionOf(key))
    const kind = kindOfWrite(change)
    return notStored(writeUnavailable(context, { kind, replicas, quorum, counts: () => false }))
  }

  get #leftMs(): number {
    return Math.ceil(this.#terms.deadlineMs - this.#context.clock.monotonic())
  }
}
