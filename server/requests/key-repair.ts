import { type CoordinatorContext, keyOf, replicasOf } from './coordinator-context.ts'
import { ReadCoordinator } from './read/read-coordinator.ts'
import { createReadRepair, type ReadMetrics } from './read/repair-by-push.ts'
import type { ResurrectionCheck } from './read/resurrection-check.ts'

export interface KeyRepairOptions {
  readonly context: CoordinatorContext
  readonly resurrections: ResurrectionCheck
  readonly metrics: ReadMetrics
}

const timeoutMs = 5000

/** Repairs one key at once: a read of all replicas that can be reached, which waits for what it repairs. */
export class KeyRepair {
  readonly #context: CoordinatorContext
  readonly #reads: ReadCoordinator

  constructor({ context, resurrections, metrics }: KeyRepairOptions) {
    this.#context = context
    this.#reads = new ReadCoordinator({
      context,
      resurrections,
      repair: createReadRepair(context, metrics),
      policy: { mode: 'sync', probability: 1, waitMs: timeoutMs },
      onSpeculation: () => metrics.speculations.inc(),
      onStale: (count) => metrics.staleReplicas.inc(count)
    })
  }

  /** Resolves once all replicas that could be reached have taken what they lacked, or five seconds are over. Errors: those of a read. */
  async repair(bucket: Buffer, name: Buffer): Promise<void> {
    const { selfId, peers } = this.#context
    const key = keyOf(bucket, name)
    const reachable = replicasOf(this.#context, key).filter((id) => id === selfId || peers.isUp(id))
    const r = Math.max(1, reachable.length)
    await this.#reads.read(key, {
      ...{ r, timeoutMs },
      sloppy: false,
      atLeast: null,
      countsDamaged: true
    })
  }
}
