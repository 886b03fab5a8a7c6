import { except } from '../../../core/lists.ts'
import { ReadRepair, type ReadRepairPolicy } from '../../../repair/read-repair.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { encodeObject, valueBytesOf } from '../../../storage/versions/object-codec.ts'
import type { Versions } from '../../../storage/versions/version.ts'
import { Cancellation } from '../../peers/link-requests.ts'
import { replicaReceiver } from '../../peers/regions/relay-protocol.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'

export const repairTimeoutMs = 5000

/** Connects read repair to this node's replica and to its peers. */
export function openReadRepair(context: CoordinatorContext, policy: ReadRepairPolicy): ReadRepair {
  return new ReadRepair(policy, {
    push: (key, merged, replicas) => pushObject(context, key, merged, replicas),
    onOutcome: (outcome) => context.metrics.readRepairs.inc({ outcome })
  })
}

async function pushObject(
  { selfId, local, relays, memory }: CoordinatorContext,
  objectKey: ObjectKey,
  versions: Versions,
  replicas: readonly string[]
): Promise<boolean[]> {
  const hold = memory.partOf(undefined)
  if (!hold.tryKeep(valueBytesOf(versions))) return replicas.map(() => false)
  const cancellation = new Cancellation()
  hold.waitForClient(() => cancellation.cancel())
  const stored = new Map(replicas.map((id) => [id, Promise.withResolvers<boolean>()]))
  stored.get(selfId)?.resolve(local.tryReceive(objectKey, versions))
  const { bucket, key } = objectKey
  const object = encodeObject(versions, 'whole')
  relays.send(except(replicas, selfId).map(replicaReceiver), {
    write: { kind: 'replicate', bucket, key, object, synced: false, sender: '' },
    cause: 'read_repair',
    channel: 'bulk',
    timeoutMs: repairTimeoutMs,
    pace: 'prompt',
    cancellation,
    onOutcome: ({ node }, outcome) => {
      if (outcome.kind === 'acknowledged') local.quarantine(objectKey, outcome.quarantined)
      stored.get(node)?.resolve(outcome.kind === 'acknowledged')
    }
  })
  const outcomes = await Promise.all(stored.values().map(({ promise }) => promise))
  hold.release()
  return outcomes
}
