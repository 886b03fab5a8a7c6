import { ReadRepair } from '../../../repair/read-repair.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { encodeObject, valueBytesOf } from '../../../storage/versions/object-codec.ts'
import type { Versions } from '../../../storage/versions/version.ts'
import type { Config } from '../../config/schema.ts'
import { Cancellation } from '../../peers/peer-link.ts'
import { replicaReceiver } from '../../peers/regions/relay-protocol.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'

export const repairTimeoutMs = 5000

/** Sends the merged objects of read repair to stale replicas, for all reads that share one policy. */
export class Repairer {
  readonly policy: Config['readRepair']
  readonly #context: CoordinatorContext
  readonly #readRepair: ReadRepair
  #unconfirmedCopies = 0

  constructor(context: CoordinatorContext, policy: Config['readRepair']) {
    this.policy = policy
    this.#context = context
    this.#readRepair = new ReadRepair({
      push: (replicas, key, versions, report) => this.#push(replicas, key, versions, report),
      onOutcome: (outcome) => context.metrics.readRepairs.inc({ outcome })
    })
  }

  /** The number of copies that were sent and that their replicas have not stored, or not yet. */
  get unconfirmedCopies(): number {
    return this.#unconfirmedCopies
  }

  /** Resolves when the replicas have answered, or when a repair of the key that was in flight has finished. */
  repair(key: ObjectKey, merged: Versions, replicas: readonly string[]): Promise<void> {
    this.#context.metrics.staleReplicas.inc(replicas.length)
    return new Promise((done) => this.#readRepair.repair(key, merged, replicas, done))
  }

  #push(
    replicas: readonly string[],
    objectKey: ObjectKey,
    versions: Versions,
    report: (isStored: boolean) => void
  ): void {
    const { selfId, local, relays, memory } = this.#context
    this.#unconfirmedCopies += replicas.length
    const hold = memory.partOf(undefined)
    if (!hold.tryKeep(valueBytesOf(versions))) {
      for (const _ of replicas) report(false)
      return
    }
    const cancellation = new Cancellation()
    hold.waitForClient(() => cancellation.cancel())
    let outstanding = replicas.length
    const done = (isStored: boolean) => {
      if (--outstanding === 0) hold.release()
      if (isStored) this.#unconfirmedCopies--
      report(isStored)
    }
    if (replicas.includes(selfId)) void local.tryReceive(objectKey, versions).then(done)
    const others = replicas.filter((id) => id !== selfId)
    if (others.length === 0) return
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
  }
}
