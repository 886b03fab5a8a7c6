import { ReadRepair } from '../../../repair/read-repair.ts'
import { encodeObject } from '../../../storage/versions/object-codec.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'

const repairsInFlightMax = 1024
const repairTimeoutMs = 5000

/** Read repair over the peer links, and on this node itself. */
export function createReadRepair(context: CoordinatorContext, metrics: ReadMetrics): ReadRepair {
  const { selfId, local, peers } = context
  return new ReadRepair({
    keysInFlightMax: repairsInFlightMax,
    onOutcome: (outcome) => metrics.readRepairs.inc({ outcome }),
    push: (replica, key, versions, done) => {
      if (replica === selfId) {
        local.receiveHere(key, versions, done)
        return
      }
      const object = encodeObject(versions, 'whole')
      const { bucket } = key
      const body = { kind: 'replicate', bucket, key: key.key, object, synced: false } as const
      peers.request(replica, 'bulk', body, repairTimeoutMs, (outcome) => {
        if (outcome.kind === 'acknowledged') local.setAside(key, outcome.quarantined)
        done(outcome.kind === 'acknowledged' ? 'repaired' : 'failed')
      })
    }
  })
}

export interface ReadMetrics {
  readonly speculations: { inc(): void }
  readonly staleReplicas: { inc(count: number): void }
  readonly readRepairs: { inc(labels: { outcome: string }): void }
}
