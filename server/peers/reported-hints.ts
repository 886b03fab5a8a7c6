import { includesPlace } from '../../storage/hints/hint-places.ts'
import type { NodeCondition } from './requests.ts'

type Hints = NodeCondition['hints']

/**
 * The hints that one peer has reported. Without a recent report the peer is assumed to hold hints: otherwise a read
 * could accept "not found" from a replica whose write is still in a hint.
 */
export class ReportedHints {
  /** From the latest pong, whose ping was sent at `#askedMs`. */
  #answered: Hints = []
  #askedMs = -Infinity
  /** From the peer's own latest ping; cleared by a pong that is known to be newer. */
  #announced: Hints = []
  #announcedMs = -Infinity

  announced(hints: Hints, nowMs: number): void {
    this.#announced = hints
    this.#announcedMs = nowMs
  }

  answered(hints: Hints, askedMs: number): void {
    if (askedMs < this.#askedMs) return
    this.#answered = hints
    this.#askedMs = askedMs
    if (this.#announcedMs <= askedMs) this.#announced = []
  }

  /**
   * Records that the peer's link to this node has closed. The peer cannot announce a new hint until it has pinged
   * again.
   */
  lostAnnouncements(): void {
    this.#announcedMs = -Infinity
  }

  get all(): Hints {
    return [...this.#answered, ...this.#announced]
  }

  /** Whether the peer has answered a ping from after `sinceMs`, and has named no hint in the partition since. */
  hadNone(partition: number, sinceMs: number): boolean {
    return (
      this.#askedMs > sinceMs && !this.all.some(({ places }) => includesPlace(places, partition))
    )
  }

  /** Whether the peer has reported hints for the target in this partition. */
  names(target: string, partition: number): boolean {
    return this.all.some((one) => one.target === target && includesPlace(one.places, partition))
  }

  /**
   * Whether the reports tell all of the peer's hints. A report from before `sinceMs` proves nothing: the peer may since have
   * considered this node down and not notified it.
   */
  isKnown(sinceMs: number): boolean {
    // A peer answers pings before its own link to this node is ready, and until then it would not announce a new hint.
    return this.#announcedMs > -Infinity && this.#askedMs >= sinceMs
  }
}
