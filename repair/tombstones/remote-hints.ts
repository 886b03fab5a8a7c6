import type { Deadline } from '../../core/waiting.ts'
import { type Dot, type Incarnation, incarnationOf } from '../../storage/versions/version-vector.ts'

/** The least counters that hints hold, by partition and incarnation. */
export type HintedDots = ReadonlyMap<number, ReadonlyMap<Incarnation, number>>
type MutableDots = Map<number, Map<Incarnation, number>>

class Holder {
  /** Hints sent to the member since the last question. Its answer may not include them. */
  recent: MutableDots = new Map()
  /** Its last answer, and the hints sent before the last question if that is unanswered. */
  older: MutableDots = new Map()
  /** The incarnations that it has answered about since this node started. */
  readonly answered = new Set<Incarnation>()
  /** The incarnations in the open question, if there is one. */
  asked: Set<Incarnation> | null = null
}

/**
 * Tracks this node's writes that other members may hold as hints, so that reports stay below them.
 * Otherwise: a write is in this node's row and in one hint, the node reports it and loses its disk,
 * the watermark passes the write, and the last copy is quarantined as a resurrected version.
 */
export class RemoteHints {
  /** The counters of the writes in flight. */
  readonly #inFlight = new Map<Incarnation, Map<number, Deadline | true>>()
  readonly #holders = new Map<string, Holder>()

  /**
   * Marks a write as in flight. Until `endWrite`, it may become a hint on any member. A write for which this node has only
   * chosen the stamp has a `timer` that ends it, unless it begins a second time to be stored here.
   */
  beginWrite({ actor, counter }: Dot, timer?: Deadline): void {
    const counters = this.#inFlight.getOrInsertComputed(incarnationOf(actor), () => new Map())
    const earlier = counters.get(counter)
    if (earlier !== true) earlier?.cancel()
    counters.set(counter, timer ?? true)
  }

  endWrite({ actor, counter }: Dot): void {
    this.#inFlight.get(incarnationOf(actor))?.delete(counter)
  }

  get hasWritesInFlight(): boolean {
    return this.#inFlight.values().some((counters) => counters.size > 0)
  }

  /** The counter just below the oldest write in flight, or `last` if there is none. */
  settledUpTo(id: Incarnation, last: number): number {
    const counters = this.#inFlight.get(id)
    if (counters === undefined || counters.size === 0) return last
    return counters.keys().reduce((oldest, counter) => Math.min(oldest, counter)) - 1
  }

  /** Records that a member has stored the write as a hint. */
  noteHint(member: string, partition: number, { actor, counter }: Dot): void {
    lower(this.#holder(member).recent, partition, incarnationOf(actor), counter)
  }

  /**
   * Starts a question about a member's hints; returns null if one is open already. Call the result
   * with the answer, or with null if none came.
   */
  ask(member: string, ids: readonly Incarnation[]): ((answer: HintedDots | null) => void) | null {
    const holder = this.#holder(member)
    if (holder.asked !== null) return null
    const asked = new Set(ids)
    holder.asked = asked
    holder.older = meetHintedDots(holder.older, holder.recent)
    holder.recent = new Map()
    return (answer) => {
      holder.asked = null
      if (answer === null) return
      for (const id of asked) {
        holder.answered.add(id)
        for (const counters of holder.older.values()) counters.delete(id)
      }
      holder.older = meetHintedDots(holder.older, answer)
    }
  }

  /** Whether the member has answered about the incarnation since this node started. */
  hasAnswered(member: string, id: Incarnation): boolean {
    return this.#holder(member).answered.has(id)
  }

  /** Makes `hasAnswered` wait for the answers to new questions. */
  forgetAnswers(id: Incarnation): void {
    for (const { answered, asked } of this.#holders.values()) {
      answered.delete(id)
      asked?.delete(id)
    }
  }

  least(members: readonly string[]): HintedDots {
    const holders = members.map((member) => this.#holder(member))
    return meetHintedDots(...holders.flatMap(({ older, recent }) => [older, recent]))
  }

  #holder(member: string): Holder {
    return this.#holders.getOrInsertComputed(member, () => new Holder())
  }
}

/** The least counters of all sources. */
export function meetHintedDots(...sources: HintedDots[]): MutableDots {
  const met: MutableDots = new Map()
  for (const dots of sources) {
    for (const [partition, counters] of dots) {
      for (const [id, counter] of counters) lower(met, partition, id, counter)
    }
  }
  return met
}

function lower(dots: MutableDots, partition: number, id: Incarnation, counter: number): void {
  const counters = dots.getOrInsertComputed(partition, () => new Map())
  counters.set(id, Math.min(counter, counters.get(id) ?? counter))
}
