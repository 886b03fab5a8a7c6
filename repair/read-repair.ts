import type { ObjectKey } from '../storage/rows/keys.ts'
import type { Versions } from '../storage/versions/version.ts'

/** What became of one push to one replica; `skipped`: it was not made, since another one was on its way. */
export const readRepairOutcomes = ['repaired', 'failed', 'skipped'] as const
export type ReadRepairOutcome = 'repaired' | 'failed'

export interface ReadRepairOptions {
  /** Sends a replica the merged object, which it merges like any write; calls back once. */
  readonly push: (
    replica: string,
    key: ObjectKey,
    versions: Versions,
    done: (outcome: ReadRepairOutcome) => void
  ) => void
  readonly keysInFlightMax: number
  readonly onOutcome: (outcome: ReadRepairOutcome | 'skipped') => void
}

/**
 * Gives the merged object to the replicas that a read found stale. One repair a key is in flight: a hot key that is
 * read a thousand times while its repair is under way is repaired once.
 */
export class ReadRepair {
  readonly #options: ReadRepairOptions
  /** By the id of the key, who waits for its repair. */
  readonly #inFlight = new Map<string, (() => void)[]>()

  constructor(options: ReadRepairOptions) {
    this.#options = options
  }

  /**
   * `done` is called once all replicas have answered, also where another repair of the key is under way, or at once where
   * nothing is sent; null: nobody waits for it.
   */
  repair(
    key: ObjectKey,
    versions: Versions,
    replicas: readonly string[],
    done: (() => void) | null
  ): void {
    const { push, keysInFlightMax, onOutcome } = this.#options
    if (replicas.length === 0) return done?.()
    const underWay = this.#inFlight.get(key.id)
    if (underWay !== undefined || this.#inFlight.size >= keysInFlightMax) {
      onOutcome('skipped')
      if (underWay === undefined) done?.()
      else if (done !== null) underWay.push(done)
      return
    }
    const waiting = done === null ? [] : [done]
    this.#inFlight.set(key.id, waiting)
    let outstanding = replicas.length
    for (const replica of replicas) {
      push(replica, key, versions, (outcome) => {
        onOutcome(outcome)
        if (--outstanding > 0) return
        this.#inFlight.delete(key.id)
        for (const tell of waiting) tell()
      })
    }
  }
}
