import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { encodeObject, valueBytesOf } from '../../../storage/versions/object-codec.ts'
import type { Versions } from '../../../storage/versions/version.ts'
import type { Config } from '../../config/schema.ts'
import { Cancellation } from '../../peers/peer-link.ts'
import { replicaReceiver } from '../../peers/regions/relay-protocol.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'

export const repairTimeoutMs = 5000
const keysInFlightMax = 1024

/** `skipped`: a repair of the same key, or of too many keys, was already in flight. */
export const readRepairOutcomes = ['repaired', 'failed', 'skipped'] as const

/** Sends the merged objects of read repair to stale replicas, for all reads that share one policy. */
export class Repairer {
  readonly policy: Config['readRepair']
  readonly #context: CoordinatorContext
  /** By key. A thousand concurrent reads of a hot key repair it once. */
  readonly #inFlight = new Map<string, Promise<boolean>>()

  constructor(context: CoordinatorContext, policy: Config['readRepair']) {
    this.policy = policy
    this.#context = context
  }

  /** Resolves with whether all replicas have stored the object. A skipped repair waits for the one in flight. */
  async repair(key: ObjectKey, merged: Versions, replicas: readonly string[]): Promise<boolean> {
    if (replicas.length === 0) return true
    const { staleReplicas, readRepairs } = this.#context.metrics
    staleReplicas.inc(replicas.length)
    if (this.#inFlight.has(key.id) || this.#inFlight.size >= keysInFlightMax) {
      readRepairs.inc({ outcome: 'skipped' })
      await this.#inFlight.get(key.id)
      return false
    }
    const pushing = this.#push(key, merged, replicas)
    this.#inFlight.set(key.id, pushing)
    return pushing.finally(() => this.#inFlight.delete(key.id))
  }

  async #push(
    objectKey: ObjectKey,
    versions: Versions,
    replicas: readonly string[]
  ): Promise<boolean> {
    const { selfId, local, relays, memory, metrics } = this.#context
    const hold = memory.partOf(undefined)
    const { promise, resolve } = Promise.withResolvers<boolean>()
    const outcomes: boolean[] = []
    const done = (isStored: boolean) => {
      metrics.readRepairs.inc({ outcome: isStored ? 'repaired' : 'failed' })
      outcomes.push(isStored)
      if (outcomes.length < replicas.length) return
      hold.release()
      resolve(outcomes.every(Boolean))
    }
    if (!hold.tryKeep(valueBytesOf(versions))) {
      for (const _ of replicas) done(false)
      return false
    }
    const cancellation = new Cancellation()
    hold.waitForClient(() => cancellation.cancel())
    if (replicas.includes(selfId)) void local.tryReceive(objectKey, versions).then(done)
    const others = replicas.filter((id) => id !== selfId)
    if (others.length === 0) return promise
    const { bucket, key } = objectKey
    const object = encodeObject(versions, 'whole')
    relays.send(others.map(replicaReceiver), {
      write: { kind: 'replicate', bucket, key, object, synced: false, sender: '' },
      cause: 'read_repair',
      channel: 'bulk',
      timeoutMs: repairTimeoutMs,
      pace: 'prompt',
      cancellation,
      onOutcome: (_, outcome) => {
        if (outcome.kind === 'acknowledged') local.quarantine(objectKey, outcome.quarantined)
        done(outcome.kind === 'acknowledged')
      }
    })
    return promise
  }
}
