import { AnnealError } from '../../core/errors.ts'
import { peerBytesPerMsMin } from '../../core/limits.ts'
import { except } from '../../core/lists.ts'
import { deadlinesOf } from '../../core/waiting.ts'
import { HintDelivery } from '../../repair/hinted-handoff/hint-delivery.ts'
import type { HintPassOptions } from '../../repair/hinted-handoff/hint-pass.ts'
import type { DeliveryOutcome } from '../../repair/hinted-handoff/send-window.ts'
import type { Budget } from '../../repair/pacing/budget.ts'
import { RemoteHints } from '../../repair/tombstones/remote-hints.ts'
import { handoverQuorum, isMetBy } from '../../ring/quorum.ts'
import { HintStore } from '../../storage/hints/hint-store.ts'
import { DamagedRowError } from '../../storage/rows/damage.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { modeOf } from '../../storage/rows/stored-bucket.ts'
import { merge } from '../../storage/versions/merge.ts'
import { encodeObject } from '../../storage/versions/object-codec.ts'
import { sameVersions, type Versions } from '../../storage/versions/version.ts'
import type { Outcome } from '../peers/link-requests.ts'
import { replicaReceiver } from '../peers/regions/relay-protocol.ts'
import { LocalHints } from '../replica/local-hints.ts'
import type { NodeCore } from './open-core.ts'
import type { Replica } from './open-replica.ts'

export type HintedHandoff = Awaited<ReturnType<typeof openHints>>

const deliveryTimeoutMsMin = 10_000

/** Opens the hint store and prepares the delivery of its hints. */
export async function openHints(core: NodeCore, replica: Replica, budget: Budget) {
  const { selfId, cluster, peers } = core
  const settings = core.config.hints
  const parts = {
    ...core,
    onRangeMissed: (partition: number, target: string) => core.marks.missed(partition, target)
  }
  const hints = await HintStore.open({
    ...parts,
    bytesPerTargetMax: settings.maxBytesPerTarget,
    onUnreadable: (thrown) => core.fail(AnnealError.from(thrown)),
    followDamage: core.onSystemRowDamage
  })
  const local = new LocalHints({
    ...parts,
    hints,
    announce: () => peers.announceCondition()
  })
  const delivery = new HintDelivery({
    ...parts,
    hints,
    budget,
    timers: peers.polls,
    deadlines: deadlinesOf(core.timers),
    maxAgeMs: settings.maxAgeMs,
    isMajority: (key, ids) =>
      isMetBy(handoverQuorum(cluster.ring, parts.partitionOf(key)), (id) => ids.includes(id)),
    ringEpoch: () => cluster.ring.epoch,
    isLeaving: () => !cluster.ring.memberIds.includes(selfId),
    canTake: (id, kind) => (id === selfId ? core.accepts(kind) : peers.accepts(id, kind)),

    otherRegionOf: (id) => (cluster.isFar(id) ? cluster.regionOf(id) : null),
    send: senderOf(core, replica),
    isHeldHere: (key, versions) => isHeldHere(core, key, versions)
  })
  return {
    store: hints,
    /** Null if hints are disabled. Hints stored earlier are still delivered. */
    local: settings.enabled ? local : null,
    remoteHints: new RemoteHints(),
    delivery
  }
}

function senderOf({ selfId, relays }: NodeCore, { local }: Replica): HintPassOptions['send'] {
  return (to, key, versions, bytesInFlight, done) => {
    if (to.includes(selfId)) {
      // No sync here: the deletion of the hint is a write barrier.
      void local.tryReceive(key, versions).then((ok) => {
        done(selfId, {
          verdict: ok ? 'acknowledged' : 'refused',
          reason: ok ? 'acknowledged' : 'failed'
        })
      })
    }
    const object = encodeObject(versions, 'whole')
    relays.send(except(to, selfId).map(replicaReceiver), {
      write: {
        kind: 'replicate',
        bucket: key.bucket,
        key: key.key,
        object,
        synced: true,
        sender: ''
      },
      cause: 'hint',
      channel: 'bulk',
      timeoutMs: deliveryTimeoutMsMin + bytesInFlight / peerBytesPerMsMin,
      pace: 'prompt',
      onOutcome: ({ node }, outcome) => done(node, classify(outcome))
    })
  }
}

/** A full, overloaded or unreachable target is backpressure. Other refusals concern one hint. */
function classify(outcome: Outcome): DeliveryOutcome {
  if (outcome.kind === 'acknowledged') return { verdict: 'acknowledged', reason: 'acknowledged' }
  if (outcome.kind === 'noResponse') return { verdict: 'backpressure', reason: outcome.reason }
  if (outcome.kind !== 'failure') return { verdict: 'refused', reason: 'unexpected' }
  const isBackpressure = ['overloaded', 'disk_full', 'epoch'].includes(outcome.code)
  return { verdict: isBackpressure ? 'backpressure' : 'refused', reason: outcome.code }
}

/**
 * Whether the local row is in memory and contains the versions. The row may still be staged, but it reaches
 * the disk before the deletion of the hint does.
 */
function isHeldHere({ store }: NodeCore, key: ObjectKey, versions: Versions): boolean {
  if (!store.isLoaded(key)) return false
  try {
    const held = store.read(key)?.versions ?? []
    return held.length > 0 && sameVersions(merge(held, versions, modeOf(key)), held)
  } catch (thrown) {
    if (thrown instanceof DamagedRowError || thrown instanceof AnnealError) return false
    throw thrown
  }
}
