/** The number of partition groups. It is fixed, which keeps the announcement to peers short. */
const groupCount = 256

export function groupOf(partition: number): number {
  return partition % groupCount
}

/** Identifies an unbroken period in which a target had hints in a group of partitions. */
export class HintPeriod {}

/** The targets and partitions for which this node may hold hints. */
export class HintPlaces {
  readonly #periods = new Map<string, Map<number, HintPeriod>>()

  get targets(): readonly string[] {
    return [...this.#periods.keys()]
  }

  get isEmpty(): boolean {
    return this.#periods.size === 0
  }

  /** Null if there are no hints. */
  periodOf(target: string, partition: number): HintPeriod | null {
    return this.#periods.get(target)?.get(groupOf(partition)) ?? null
  }

  add(target: string, partition: number): void {
    const periods = this.#periods.getOrInsertComputed(target, () => new Map())
    periods.getOrInsertComputed(groupOf(partition), () => new HintPeriod())
  }

  /** Assumes hints in all partitions, for a target whose hints are not indexed yet. */
  addAll(target: string): void {
    for (let group = 0; group < groupCount; group++) this.add(target, group)
  }

  remove(target: string, group: number): void {
    const periods = this.#periods.get(target)
    periods?.delete(group)
    if (periods?.size === 0) this.#periods.delete(target)
  }

  groupsOf(target: string): readonly number[] {
    return [...(this.#periods.get(target)?.keys() ?? [])]
  }

  /** Encodes one bit per group, for peers. */
  encode(target: string): Uint8Array {
    const bits = new Uint8Array(groupCount / 8)
    for (const group of this.groupsOf(target)) {
      bits[group >> 3] = (bits[group >> 3] ?? 0) | (1 << (group & 7))
    }
    return bits
  }
}

/** Whether encoded places include the partition. Empty places include all partitions. */
export function includesPlace(places: Uint8Array, partition: number): boolean {
  const group = groupOf(partition)
  return places.length === 0 || ((places[group >> 3] ?? 0) & (1 << (group & 7))) !== 0
}
