import { increaseCount } from '../../core/maps.ts'
import type { Versions } from '../versions/version.ts'
import { type Incarnation, incarnationOf } from '../versions/version-vector.ts'
import { groupOf } from './hint-places.ts'
import { MinimumTracker } from './minimum-tracker.ts'

export interface HintBacklog {
  readonly target: string
  readonly count: number
  readonly bytes: number
  /** The age of the oldest hint. */
  readonly oldestMs: number
}

export interface IndexedHint {
  readonly target: string
  readonly partition: number
  readonly bytes: number
  readonly storedMs: number
  readonly versions: Versions
}

class Totals {
  count = 0
  bytes = 0
  readonly stored = new MinimumTracker()
  /** The number of hints in each group of partitions. */
  readonly groups = new Map<number, number>()
  readonly partitions = new Map<number, number>()
}

/** Running totals: the backlog per target, and the least counter per partition and incarnation. */
export class HintIndex {
  readonly #targets = new Map<string, Totals>()
  readonly #dots = new Map<number, Map<Incarnation, MinimumTracker>>()

  add(hint: IndexedHint): void {
    const totals = this.#targets.getOrInsertComputed(hint.target, () => new Totals())
    totals.count++
    totals.bytes += hint.bytes
    totals.stored.add(hint.storedMs)
    increaseCount(totals.groups, groupOf(hint.partition))
    increaseCount(totals.partitions, hint.partition)
    const dots = this.#dots.getOrInsertComputed(hint.partition, () => new Map())
    for (const { dot } of hint.versions) {
      dots
        .getOrInsertComputed(incarnationOf(dot.actor), () => new MinimumTracker())
        .add(dot.counter)
    }
  }

  /** The hint must equal one that was added. */
  remove(hint: IndexedHint): void {
    const totals = this.#targets.get(hint.target)
    if (totals !== undefined) {
      totals.count--
      totals.bytes -= hint.bytes
      totals.stored.remove(hint.storedMs)
      const group = groupOf(hint.partition)
      if (increaseCount(totals.groups, group, -1) <= 0) totals.groups.delete(group)
      if (increaseCount(totals.partitions, hint.partition, -1) <= 0)
        totals.partitions.delete(hint.partition)
      if (totals.count <= 0) this.#targets.delete(hint.target)
    }
    const dots = this.#dots.get(hint.partition)
    if (dots === undefined) return
    for (const { dot } of hint.versions) {
      const incarnation = incarnationOf(dot.actor)
      const counters = dots.get(incarnation)
      counters?.remove(dot.counter)
      if (counters?.size === 0) dots.delete(incarnation)
    }
    if (dots.size === 0) this.#dots.delete(hint.partition)
  }

  clear(): void {
    this.#targets.clear()
    this.#dots.clear()
  }

  bytesOf(target: string): number {
    return this.#targets.get(target)?.bytes ?? 0
  }

  countFor(target: string): number {
    return this.#targets.get(target)?.count ?? 0
  }

  countsByPartition(target: string): ReadonlyMap<number, number> {
    return this.#targets.get(target)?.partitions ?? new Map()
  }

  hasIn(target: string, group: number): boolean {
    return this.#targets.get(target)?.groups.has(group) === true
  }

  backlog(nowMs: number): HintBacklog[] {
    return [...this.#targets].map(([target, { count, bytes }]) => ({
      target,
      count,
      bytes,
      oldestMs: this.oldestMs(target, nowMs) ?? 0
    }))
  }

  oldestMs(target: string, nowMs: number): number | null {
    const storedMs = this.#targets.get(target)?.stored.minimum() ?? null
    return storedMs === null ? null : Math.max(0, nowMs - storedMs)
  }

  /** The least counter of each incarnation in any of the indexes, by partition. */
  static leastDots(
    indexes: readonly HintIndex[],
    incarnations: ReadonlySet<Incarnation>
  ): ReadonlyMap<number, ReadonlyMap<Incarnation, number>> {
    const partitions = new Map<number, Map<Incarnation, number>>()
    for (const [partition, dots] of indexes.flatMap((index) => [...index.#dots])) {
      const least = partitions.get(partition) ?? new Map<Incarnation, number>()
      for (const [incarnation, counters] of dots) {
        const minimum = incarnations.has(incarnation) ? counters.minimum() : null
        if (minimum === null) continue
        least.set(incarnation, Math.min(minimum, least.get(incarnation) ?? minimum))
      }
      if (least.size > 0) partitions.set(partition, least)
    }
    return partitions
  }
}
