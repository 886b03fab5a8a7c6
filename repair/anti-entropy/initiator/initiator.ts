import { AnnealError } from '../../../core/errors.ts'
import type { Channel } from '../../../core/ports.ts'
import { encodeRequest } from '../messages.ts'
import {
  nothingShipped,
  type PartitionOutcome,
  type SessionCounters,
  type SessionOutcome,
  type SessionProgress
} from '../session-outcome.ts'
import { runPasses } from './passes.ts'
import { type InitiatorOptions, requestTimeoutMs } from './request-retry.ts'
import { SessionContext, type SessionSpec } from './session-context.ts'

/** The interval between keepalives. It is well below the responder's idle timeout. */
const keepAliveMs = 3000

const busyHere: PartitionOutcome = {
  ...nothingShipped,
  verdict: 'busy',
  reason: 'this node is comparing the partition with another node'
}

/** Starts an anti-entropy session with another node. */
export function initiateSession(options: InitiatorOptions, spec: SessionSpec): RunningSession {
  const session = new InitiatorSession(options, spec)
  void session.run()
  return session
}

export type RunningSession = Omit<InitiatorSession, 'run'>

/** Holds the locks of one session, keeps it alive at the responder, and reports its outcome. */
class InitiatorSession {
  readonly #options: InitiatorOptions
  readonly #context: SessionContext
  readonly #outcome = Promise.withResolvers<SessionOutcome>()
  /** Resolves with the outcome of the session. It never rejects. */
  readonly ended = this.#outcome.promise

  constructor(options: InitiatorOptions, spec: SessionSpec) {
    this.#options = options
    const claim = { catchesUp: spec.catchesUp === true, nowMs: options.clock.monotonic() }
    this.#context = new SessionContext(
      options,
      spec,
      options.locks.take(spec.partitions, this, claim)
    )
  }

  get counters(): SessionCounters {
    return { ...this.#context.counters }
  }

  get progress(): SessionProgress {
    const all = [...this.#context.partitions.values()]
    return {
      differing: new Set(all.filter((each) => each.hasDiffered).map((each) => each.partition)),
      handled: new Set(all.filter((each) => each.isHandled).map((each) => each.partition)),
      recomputed: new Set(this.#context.recomputed)
    }
  }

  async run(): Promise<void> {
    this.#keepAlive()
    try {
      await runPasses(this.#context)
      if (this.#context.spec.catchesUp) this.#reserveBusy()
      const outcomes = [...this.#outcomes().values()]
      const busy = outcomes.every(({ verdict }) => verdict === 'busy') ? outcomes[0] : undefined
      this.#end(busy ? 'busy' : 'done', busy?.reason ?? '')
    } catch (thrown) {
      const { code, message } = AnnealError.from(thrown)
      this.#abort(code === 'overloaded' ? 'busy' : 'failed', message)
    }
  }

  /** Ends the session at once. Rows that it has already transferred stay. */
  cancel(reason: string): void {
    this.#abort('cancelled', reason)
  }

  /** Reserves the busy partitions on this node too, because the retry needs the locks of both nodes at once. */
  #reserveBusy(): void {
    const { locks, clock } = this.#options
    const busy = [...this.#outcomes()].flatMap(([p, { verdict }]) => (verdict === 'busy' ? p : []))
    locks.reserve(busy, clock.monotonic())
  }

  #abort(end: SessionOutcome['end'], reason: string): void {
    if (this.#context.worker.isStopped) return
    this.#end(end, reason)
    this.#notify('bulk', 'end')
  }

  #end(end: SessionOutcome['end'], reason: string): void {
    this.#context.worker.stop()
    this.#options.locks.releaseAll(this)
    const { counters } = this
    const recomputed = [...this.#context.recomputed]
    this.#outcome.resolve({ end, reason, partitions: this.#outcomes(), recomputed, counters })
  }

  #outcomes(partitions = this.#context.spec.partitions): Map<number, PartitionOutcome> {
    return new Map(partitions.map((p) => [p, this.#context.partitions.get(p)?.outcome ?? busyHere]))
  }

  #keepAlive(): void {
    this.#context.worker.deadline(() => {
      this.#keepAlive()
      // On the bulk channel, a large row could delay this message beyond the idle timeout.
      this.#notify('small', 'keepAlive')
      this.#releaseFinished()
    }, keepAliveMs)
  }

  /** Frees finished partitions for other sessions, because the rest can take hours. */
  #releaseFinished(): void {
    const finished = this.#context.inPhase('over').map(({ partition }) => partition)
    const released = this.#options.locks.release(finished, this)
    if (released.length > 0) this.#context.spec.onReleased?.(this.#outcomes(released))
  }

  /** Sends a request once and ignores the response. */
  #notify(channel: Channel, step: 'keepAlive' | 'end'): void {
    const { id, spec, replica } = this.#context
    const frame = encodeRequest({
      session: id,
      forVotes: replica.isForVotes,
      step: { case: step, value: true }
    })
    this.#options.request(spec.peer, channel, frame, requestTimeoutMs, () => {})
  }
}
