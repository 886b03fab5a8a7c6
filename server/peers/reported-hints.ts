import { includesPlace } from '../../storage/hints/hint-places.ts'
import type { NodeCondition } from './wire/frames.ts'

type Hints = NodeCondition['hints']

/**
 * For whom one peer keeps hints, as far as this node knows. A read needs it to be true: a target that is missing here by mistake
 * would answer for a write that it has not got yet. So what is not known counts as kept.
 */
export class ReportedHints {
  /** The latest answer to a ping of this node, and when the peer was asked for it; times are monotonic. */
  #answered: Hints = []
  #askedMs = Number.NEGATIVE_INFINITY
  /** What the peer has said in a ping of its own; empty once an answer is known to be later. */
  #announced: Hints = []
  #announcedMs = Number.NEGATIVE_INFINITY

  announced(hints: Hints, nowMs: number): void {
    this.#announced = hints
    this.#announcedMs = nowMs
  }

  answered(hints: Hints, askedMs: number): void {
    if (askedMs < this.#askedMs) return
    this.#answered = hints
    this.#askedMs = askedMs
    // An answer that was asked for earlier may be older than the ping.
    if (this.#announcedMs <= askedMs) this.#announced = []
  }

  /** Whether the peer has told that it keeps no hints at all; see `mayBeFor`. */
  areNone(sinceMs: number): boolean {
    return this.#askedMs >= sinceMs && this.#answered.length === 0 && this.#announced.length === 0
  }

  /**
   * Whether the peer may keep hints for the target that are of this partition. An answer that was asked for before `sinceMs` says
   * nothing any more.
   */
  mayBeFor(target: string, partition: number, sinceMs: number): boolean {
    const includes = (hints: Hints) =>
      hints.some((one) => one.target === target && includesPlace(one.places, partition))
    return this.#askedMs < sinceMs || includes(this.#answered) || includes(this.#announced)
  }
}
