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

/** An anti-entropy session with another node, which starts at once. It holds the locks, keeps the responder alive, and reports the outcome. */
export class InitiatorSession {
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
    void this.#run()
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

  async #run(): Promise<void> {
    this.#keepAlive()
    try {
      await runPasses(this.#context)
      const { locks, clock } = this.#options
      const outcomes = this.#outcomes()
      const busy = new Map(outcomes.entries().filter(([, { verdict }]) => verdict === 'busy'))
      // Reserves the busy partitions on this node too, because the retry needs the locks of both nodes at once.
      if (this.#context.spec.catchesUp) locks.reserve([...busy.keys()], clock.monotonic())
      const [first] = busy.values()
      if (first && busy.size === outcomes.size) this.#end('busy', first.reason)
      else this.#end('done', '')
    } catch (thrown) {
      const { code, message } = AnnealError.from(thrown)
      this.#abort(code === 'overloaded' ? 'busy' : 'failed', message)
    }
  }

  /** Ends the session at once. Rows that it has already transferred stay. */
  cancel(reason: string): void {
    this.#abort('cancelled', reason)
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
      // Frees finished partitions for other sessions, because the rest can take hours.
      const finished = this.#context.inPhase('over').map(({ partition }) => partition)
      const released = this.#options.locks.release(finished, this)
      if (released.length > 0) this.#context.spec.onReleased?.(this.#outcomes(released))
    }, keepAliveMs)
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
