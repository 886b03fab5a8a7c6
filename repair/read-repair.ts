import type { Clock } from '../core/ports.ts'
import type { ObjectKey } from '../storage/rows/keys.ts'
import type { Versions } from '../storage/versions/version.ts'
import { youngMsOf } from './anti-entropy/leaf-content.ts'

/** `skipped`: a repair of the same key, or of too many keys, was already in flight. */
export const readRepairOutcomes = ['repaired', 'failed', 'skipped'] as const

export interface ReadRepairPolicy {
  /** `sync` repairs before the read answers, and `async` afterwards. `off` repairs only damaged rows. */
  readonly mode: 'off' | 'async' | 'sync'
  /** The chance that a read asks all replicas, in order to find the stale ones. */
  readonly probability: number
  /** How long a `sync` repair may delay the answer. */
  readonly waitMs: number
}

interface ReadRepairPorts {
  readonly clock: Clock
  /** Sends the object to the replicas, and resolves with whether each has stored it. Never rejects. */
  push(key: ObjectKey, merged: Versions, replicas: readonly string[]): Promise<boolean[]>
  onOutcome(outcome: (typeof readRepairOutcomes)[number]): void
}

const keysInFlightMax = 1024

/** Sends the merged object to the replicas that a read has found stale, as in section 5 of the Dynamo paper. */
export class ReadRepair {
  readonly policy: ReadRepairPolicy
  readonly #ports: ReadRepairPorts
  /** By key. A thousand concurrent reads of a hot key repair it once. */
  readonly #inFlight = new Map<string, Promise<unknown>>()

  constructor(policy: ReadRepairPolicy, ports: ReadRepairPorts) {
    this.policy = policy
    this.#ports = ports
  }

  /** Resolves with whether all replicas have stored the object. A skipped repair waits for the one in flight. */
  async repair(key: ObjectKey, merged: Versions, replicas: readonly string[]): Promise<boolean> {
    const { clock, push } = this.#ports
    if (replicas.length === 0) return true
    // A read often overtakes a write that is still on its way to a replica. That repair is sent, but it is not counted.
    const onOutcome = youngMsOf(merged, clock.now()) > 0 ? () => {} : this.#ports.onOutcome
    if (this.#inFlight.has(key.id) || this.#inFlight.size >= keysInFlightMax) {
      onOutcome('skipped')
      await this.#inFlight.get(key.id)
      return false
    }
    const pushing = push(key, merged, replicas).finally(() => this.#inFlight.delete(key.id))
    this.#inFlight.set(key.id, pushing)
    const stored = await pushing
    for (const isStored of stored) onOutcome(isStored ? 'repaired' : 'failed')
    return stored.every(Boolean)
  }
}
