import { assert } from '../../core/assert.ts'
import { type Dot, type Incarnation, incarnationOf } from '../../storage/versions/version-vector.ts'
import type { CollectionVerdict } from './collection-rule.ts'

/** The events that the entries of one partition in one span wait for. Any of these events causes another visit. */
export class CollectionWait {
  /** The entries that a visit has left in place. */
  count = 0
  /** Some entries have not been judged. They wait until the partition's clock has passed the span. */
  hasUnjudged = false
  /** Some entries wait until no fallback may hold a hint in the partition. */
  awaitsHints = false
  /** The earliest time at which the grace period of another version of their rows ends. */
  untilMs = Infinity
  /** For each incarnation, the least dot that the watermark has to cover. */
  readonly dots = new Map<Incarnation, Dot>()

  /** Adds the event that a version with this verdict waits for. */
  add(verdict: CollectionVerdict): void {
    if (verdict.kind === 'awaitsHints') this.awaitsHints = true
    if (verdict.kind === 'awaitsGrace') this.untilMs = Math.min(this.untilMs, verdict.untilMs)
    if (verdict.kind === 'awaitsProof' && verdict.dot !== undefined) this.awaitDot(verdict.dot)
  }

  awaitDot(dot: Dot): void {
    const incarnation = incarnationOf(dot.actor)
    const least = this.dots.get(incarnation)
    if (least === undefined || dot.counter < least.counter) this.dots.set(incarnation, dot)
  }

  include(other: CollectionWait): void {
    this.count += other.count
    this.hasUnjudged ||= other.hasUnjudged
    this.awaitsHints ||= other.awaitsHints
    this.untilMs = Math.min(this.untilMs, other.untilMs)
    for (const dot of other.dots.values()) this.awaitDot(dot)
  }
}

/** The index entries with a time from `firstMs` to `lastMs`, both included. */
interface Span {
  readonly firstMs: number
  lastMs: number
  /** By partition. */
  readonly waits: Map<number, CollectionWait>
}

export interface ReleasedSpan {
  readonly firstMs: number
  readonly lastMs: number
  readonly partitions: ReadonlySet<number>
}

const spansMax = 64
const spanMsMin = 1000

/**
 * Summarizes the index entries that are due but have to wait, in a bounded number of time spans. A span is read again
 * only after an event that it waits for, so a week of unproven tombstones costs no reads and delays no other entry.
 */
export class DueBacklog {
  /** Disjoint and ascending. */
  #spans: Span[] = []

  /** Returns the wait that covers an entry. The caller adds to it before it calls another method. */
  waitOf(timeMs: number, partition: number): CollectionWait {
    return this.#spanOf(timeMs).waits.getOrInsertComputed(partition, () => new CollectionWait())
  }

  count(isCounted: (partition: number) => boolean): number {
    let count = 0
    for (const { waits } of this.#spans) {
      for (const [partition, wait] of waits) if (isCounted(partition)) count += wait.count
    }
    return count
  }

  /** No entry of the counted partitions has an earlier time. Infinite if there is none. */
  firstMs(isCounted: (partition: number) => boolean): number {
    const first = this.#spans.find(({ waits }) => waits.keys().some(isCounted))
    return first?.firstMs ?? Infinity
  }

  get isEmpty(): boolean {
    return this.#spans.length === 0
  }

  /** Removes the waits that are over. The caller must visit all entries of the returned partitions and spans. */
  release(
    isOver: (partition: number, wait: CollectionWait, lastMs: number) => boolean
  ): ReleasedSpan[] {
    const released: ReleasedSpan[] = []
    for (const { firstMs, lastMs, waits } of this.#spans) {
      const partitions = new Set<number>()
      for (const [partition, wait] of waits) {
        if (!isOver(partition, wait, lastMs)) continue
        partitions.add(partition)
        waits.delete(partition)
      }
      if (partitions.size > 0) released.push({ firstMs, lastMs, partitions })
    }
    this.#spans = this.#spans.filter(({ waits }) => waits.size > 0)
    return released
  }

  #spanOf(timeMs: number): Span {
    const spans = this.#spans
    const following = spans.findLastIndex(({ firstMs }) => firstMs <= timeMs) + 1
    const previous = spans[following - 1]
    if (previous && timeMs <= Math.max(previous.lastMs, previous.firstMs + spanMsMin)) {
      previous.lastMs = Math.max(previous.lastMs, timeMs)
      return previous
    }
    if (spans.length >= spansMax) {
      this.#joinClosest()
      return this.#spanOf(timeMs)
    }
    const span: Span = { firstMs: timeMs, lastMs: timeMs, waits: new Map() }
    spans.splice(following, 0, span)
    return span
  }

  /** Joins the two neighbours that make the shortest span. */
  #joinClosest(): void {
    const spans = this.#spans
    const lengths = spans.slice(1).map(({ lastMs }, i) => lastMs - (spans[i]?.firstMs ?? 0))
    const at = lengths.indexOf(Math.min(...lengths))
    const [kept, [joined]] = [spans[at], spans.splice(at + 1, 1)]
    assert(kept !== undefined && joined !== undefined, 'a full backlog has two neighbouring spans')
    kept.lastMs = joined.lastMs
    for (const [partition, wait] of joined.waits) {
      kept.waits.getOrInsertComputed(partition, () => new CollectionWait()).include(wait)
    }
  }
}
