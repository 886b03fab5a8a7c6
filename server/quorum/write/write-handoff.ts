import type { Receiver } from '../../peers/codec/frames.ts'
import type { Outcome } from '../../peers/link-requests.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { failureReasonOf } from '../peer-outcome.ts'
import { type FallbackPlan, Fallbacks } from '../sloppy-quorum.ts'
import type { ObjectSender } from './object-sender.ts'

const fallbacksTriedMax = 2

/** Hinted handoff for one write on one ring: decides which node holds the hint for a replica that has missed the write. */
export class WriteHandoff {
  readonly #context: CoordinatorContext
  readonly #sender: ObjectSender
  /** The number of fallbacks that were tried for each replica. */
  readonly #tried = new Map<string, number>()
  /** Null until a fallback is needed. */
  #unused: Fallbacks | null

  /** `plan` has the fallbacks of the replicas that were down from the start. */
  constructor(context: CoordinatorContext, sender: ObjectSender, plan: FallbackPlan | null) {
    this.#context = context
    this.#sender = sender
    this.#unused = plan?.unused ?? null
    for (const replica of plan?.fallbacks.keys() ?? []) this.#tried.set(replica, 1)
  }

  /**
   * Returns the fallback to try next, after the replica or its last fallback has failed. If there is none, this node keeps
   * the hint, which does not count for the quorum, and the result is null.
   */
  placeHint(replica: string, failure: Outcome): string | null {
    const { hints, marks } = this.#context
    const { write, staged } = this.#sender
    const reason = failureReasonOf(failure)
    if (hints === null) marks.countUnhinted(replica)
    if (hints === null || reason === 'bad_request') return null
    const fallback = this.#nextFallback(replica, reason)
    if (fallback === null) hints.keep(replica, write.key, staged.result.versions)
    return fallback
  }

  /**
   * Selects the receivers that must wait until the local copy is durable. All fallbacks must. Otherwise a crash could leave
   * the write only in a hint that no report accounts for. The watermark would pass it, and it would be quarantined.
   * Replicas in other regions wait with a hint that goes there, so that the object crosses once.
   */
  mustWaitForLocalCopy(receivers: readonly Receiver[]): Receiver[] {
    const { cluster } = this.#context
    const hasFarHint = receivers.some(({ node, hintFor }) => hintFor !== '' && cluster.isFar(node))
    return receivers.filter(
      ({ node, hintFor }) => hintFor !== '' || (hasFarHint && cluster.isFar(node))
    )
  }

  /** Keeps this node's watermark reports below the write for as long as the fallback may hold a hint of it. */
  noteOutcome(fallback: string, outcome: Outcome): void {
    const { remoteHints, partitionOf, cluster } = this.#context
    const { write, staged } = this.#sender
    // In another region, a relay that failed may have passed the hint on before the attempt that is reported here.
    const mayHaveHint =
      outcome.kind === 'acknowledged' ||
      failureReasonOf(outcome) === 'timeout' ||
      cluster.isFar(fallback)
    if (mayHaveHint)
      remoteHints.noteHint(fallback, partitionOf(write.key), staged.result.version.dot)
  }

  #nextFallback(replica: string, reason: string | null): string | null {
    const { selfId, peers, partitionOf } = this.#context
    const { write, isAnswered } = this.#sender
    if (isAnswered || !write.sloppy || reason === 'timeout') return null
    const tried = this.#tried.get(replica) ?? 0
    // Reads still ask a replica that is only full or overloaded, and would not ask its fallback.
    const servesReads = tried === 0 && (reason === 'disk_full' || reason === 'overloaded')
    if (servesReads || tried >= fallbacksTriedMax) return null
    // After a ring change this node may be next in line, but it keeps its hints without a request.
    const isEligible = (id: string) => id !== selfId && peers.accepts(id, write.kind)
    this.#unused ??= Fallbacks.of(this.#context, partitionOf(write.key), isEligible)
    const fallback = this.#unused.take(replica)
    if (fallback !== null) this.#tried.set(replica, tried + 1)
    return fallback
  }
}
