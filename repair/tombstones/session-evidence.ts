import { getOrCreate, increaseCount } from '../../core/maps.ts'
/** Records, in memory, what the sessions since the start have shown about each partition. */
export class SessionEvidence {
  /** The peers that each partition has been equal with. */
  readonly #equalWith = new Map<number, Set<string>>()
  readonly #voidCount = new Map<number, number>()

  noteEqual(peer: string, partition: number): void {
    getOrCreate(this.#equalWith, partition, () => new Set()).add(peer)
  }

  /** Forgets the finished sessions, because the rows that they compared may be gone. */
  forgetEqual(partition: number): void {
    this.#equalWith.delete(partition)
  }

  /** Whether a session with the peer has proven the partition since the start, and since any damage. */
  isProvenWith(peer: string, partition: number): boolean {
    return this.#equalWith.get(partition)?.has(peer) === true
  }

  /** Keeps the running sessions from proving the partition. */
  voidRunning(partition: number): void {
    increaseCount(this.#voidCount, partition)
  }

  /** The number of calls of `voidRunning`. A session during which it changes proves nothing. */
  voidCount(partition: number): number {
    return this.#voidCount.get(partition) ?? 0
  }
}
