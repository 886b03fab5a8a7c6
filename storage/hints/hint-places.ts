/**
 * Partitions are told apart in so many groups, whatever their number: what a node tells others of its hints stays short. With up
 * to 256 partitions, as by default, each is a group.
 */
const groupCount = 256

export function groupOf(partition: number): number {
  return partition % groupCount
}

/** Names a time in which there were hints for a target in a group of partitions without a break. */
export class HintPeriod {}

/** For which targets there may be hints, and in which partitions. */
export class HintPlaces {
  readonly #periods = new Map<string, Map<number, HintPeriod>>()

  get targets(): readonly string[] {
    return [...this.#periods.keys()]
  }

  get isEmpty(): boolean {
    return this.#periods.size === 0
  }

  /** Null where there are no hints. */
  periodOf(target: string, partition: number): HintPeriod | null {
    return this.#periods.get(target)?.get(groupOf(partition)) ?? null
  }

  /** There is a hint now. */
  add(target: string, partition: number): void {
    const periods = this.#periods.get(target) ?? new Map<number, HintPeriod>()
    this.#periods.set(target, periods)
    const group = groupOf(partition)
    if (!periods.has(group)) periods.set(group, new HintPeriod())
  }

  /** There are hints for the target, and nobody has looked in which partitions. */
  addAll(target: string): void {
    for (let group = 0; group < groupCount; group++) this.add(target, group)
  }

  /** There is no hint for the target left in this group. */
  remove(target: string, group: number): void {
    const periods = this.#periods.get(target)
    periods?.delete(group)
    if (periods?.size === 0) this.#periods.delete(target)
  }

  groupsOf(target: string): readonly number[] {
    return [...(this.#periods.get(target)?.keys() ?? [])]
  }

  /** The places of a target as others are told of them: a bit for each group. */
  encode(target: string): Uint8Array {
    const bits = new Uint8Array(groupCount / 8)
    for (const group of this.groupsOf(target)) {
      bits[group >> 3] = (bits[group >> 3] ?? 0) | (1 << (group & 7))
    }
    return bits
  }
}

/** Whether encoded places include the partition. Those of a node that tells none may be anywhere. */
export function includesPlace(places: Uint8Array, partition: number): boolean {
  const group = groupOf(partition)
  return places.length === 0 || ((places[group >> 3] ?? 0) & (1 << (group & 7))) !== 0
}
