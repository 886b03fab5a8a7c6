import type { ObjectKey } from '../storage/rows/keys.ts'
import type { Versions } from '../storage/versions/version.ts'

/** `skipped`: a repair of the same key, or of too many keys, was already in flight. */
export const readRepairOutcomes = ['repaired', 'failed', 'skipped'] as const

interface ReadRepairOptions {
  /** Sends the merged object to the replicas, and reports for each whether it stored the object. */
  push(
    replicas: readonly string[],
    key: ObjectKey,
    versions: Versions,
    done: (ok: boolean) => void
  ): void
  onOutcome(outcome: (typeof readRepairOutcomes)[number]): void
}

const keysInFlightMax = 1024

/**
 * Sends the merged object to the replicas that a read found stale. Each key has at most one repair
 * in flight, so a thousand concurrent reads of a hot key repair it once.
 */
export class ReadRepair {
  readonly #options: ReadRepairOptions
  /** The callbacks that wait for each key's repair. */
  readonly #inFlight = new Map<string, (() => void)[]>()

  constructor(options: ReadRepairOptions) {
    this.#options = options
  }

  /** Calls `done` when this repair, or the one in flight for the key, has finished. */
  repair(key: ObjectKey, merged: Versions, replicas: readonly string[], done: (() => void) | null) {
    const { push, onOutcome } = this.#options
    if (replicas.length === 0) return done?.()
    const running = this.#inFlight.get(key.id)
    if (running !== undefined || this.#inFlight.size >= keysInFlightMax) {
      onOutcome('skipped')
      if (running === undefined) done?.()
      else if (done !== null) running.push(done)
      return
    }
    const waiting = done === null ? [] : [done]
    this.#inFlight.set(key.id, waiting)
    let outstanding = replicas.length
    push(replicas, key, merged, (ok) => {
      onOutcome(ok ? 'repaired' : 'failed')
      if (--outstanding > 0) return
      this.#inFlight.delete(key.id)
      for (const callback of waiting) callback()
    })
  }
}
