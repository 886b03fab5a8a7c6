/** An attempted write. Its unique name is also its value. */
export interface AttemptedWrite {
  readonly name: string
  readonly isDelete: boolean
  /** The writes that its Causal-Context covers. */
  readonly seen: readonly AttemptedWrite[]
  /** The writes whose context covers this one. */
  readonly replacedBy: AttemptedWrite[]
  /** Logical time. Infinite if the outcome is unknown. */
  acknowledgedAt: number
  /** A read returned it, so it was applied. */
  wasRead: boolean
}

/** Checks the reads of one key against its writes, by causality. Time orders only operations that do not overlap. */
export class KeyHistory {
  readonly key: string
  readonly #writes = new Map<string, AttemptedWrite>()
  /** Acknowledged values that are not known to be superseded. Every later read must return them. */
  readonly #standing = new Set<AttemptedWrite>()
  #now = 0

  constructor(key: string) {
    this.key = key
  }

  /** The logical time. Take it before a read begins. */
  get now(): number {
    return this.#now
  }

  begin(name: string, isDelete: boolean, seen: readonly AttemptedWrite[]): AttemptedWrite {
    const acknowledgedAt = Number.POSITIVE_INFINITY
    const write = { name, isDelete, seen, replacedBy: [], acknowledgedAt, wasRead: false }
    for (const earlier of seen) earlier.replacedBy.push(write)
    this.#writes.set(name, write)
    return write
  }

  acknowledge(write: AttemptedWrite): void {
    write.acknowledgedAt = ++this.#now
    if (!write.isDelete) this.#standing.add(write)
  }

  /** Records the result of a read, and returns the matching writes and any violations. */
  judgeRead(
    values: readonly string[],
    began: number
  ): { readonly read: readonly AttemptedWrite[]; readonly faults: readonly string[] } {
    const faults: string[] = []
    const read: AttemptedWrite[] = []
    for (const value of values) {
      const write = this.#writes.get(value)
      if (write === undefined || write.isDelete) faults.push(`"${value}" was never written`)
      else read.push(write)
    }
    for (const write of read) {
      write.wasRead = true
      const later = write.replacedBy.find(({ acknowledgedAt }) => acknowledgedAt <= began)
      if (later !== undefined) faults.push(`${write.name} is back, which ${later.name} replaced`)
    }
    for (const write of this.#standing) {
      if (write.acknowledgedAt > began || read.includes(write)) continue
      if (write.replacedBy.some(tookPlace)) this.#standing.delete(write)
      else faults.push(`${write.name} was acknowledged and is gone; there is [${values.join()}]`)
    }
    return { read, faults }
  }
}

/** A put counts only if it was acknowledged or read. A delete cannot be observed by its value. */
function tookPlace({ acknowledgedAt, wasRead, isDelete }: AttemptedWrite): boolean {
  return Number.isFinite(acknowledgedAt) || wasRead || isDelete
}
