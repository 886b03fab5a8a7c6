import { AnnealError } from '../../core/errors.ts'
import { peerBytesPerMsMin } from '../../core/limits.ts'
import { except } from '../../core/lists.ts'
import { deadlinesOf } from '../../core/waiting.ts'
import { HintDelivery } from '../../repair/hinted-handoff/hint-delivery.ts'
import type { HintPassOptions } from '../../repair/hinted-handoff/hint-pass.ts'
import type { DeliveryOutcome } from '../../repair/hinted-handoff/send-window.ts'
import type { Budget } from '../../repair/pacing/budget.ts'
import type { PriorityMarks } from '../../repair/schedule/priority-marks.ts'
import { RemoteHints } from '../../repair/tombstones/remote-hints.ts'
import { handoverQuorum, isMetBy } from '../../ring/quorum.ts'
import { HintStore } from '../../storage/hints/hint-store.ts'
import { DamagedRowError } from '../../storage/rows/damage.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Store } from '../../storage/rows/store.ts'
import { modeOf } from '../../storage/rows/stored-bucket.ts'
import { merge } from '../../storage/versions/merge.ts'
import { encodeObject } from '../../storage/versions/object-codec.ts'
import { sameVersions, type Versions } from '../../storage/versions/version.ts'
import { replicaReceiver } from '../peers/regions/relay-protocol.ts'
import type { SentOutcome } from '../peers/requests.ts'
import { LocalHints } from '../replica/local-hints.ts'
import type { NodeNetwork } from './open-network.ts'
import type { Replica, ReplicaNeeds } from './open-replica.ts'

/** The writes that a node keeps for replicas that missed them, and their delivery. */
export interface HintedHandoff {
  readonly store: HintStore
  /** Stores new hints. Null if hints are disabled; hints stored earlier are still delivered. */
  readonly local: LocalHints | null
  /** What the peers have reported about their hints. */
  readonly remoteHints: RemoteHints
  readonly delivery: HintDelivery
}

interface HintNeeds extends ReplicaNeeds {
  readonly marks: PriorityMarks
  readonly replica: Replica
  readonly budget: Budget
}

const deliveryTimeoutMsMin = 10_000

/** Opens the hint store and prepares the delivery of its hints. */
export async function openHints(needs: HintNeeds): Promise<HintedHandoff> {
  const { config, log } = needs.ports
  const { store, storageState, space } = needs.storage
  const { selfId, peers, clock, placement } = needs.network
  const onRangeMissed: PriorityMarks['missed'] = (...write) => needs.marks.missed(...write)
  const hints = await HintStore.open({
    store,
    clock,
    log,
    partitionOf: placement.partitionOf,
    onRangeMissed,
    bytesPerTargetMax: config.hints.maxBytesPerTarget,
    onReplace: (bytesBefore, bytesAfter) => space.noteHint(bytesBefore, bytesAfter),
    onUnreadable: (thrown) => storageState.fail(AnnealError.from(thrown)),
    followDamage: storageState.onSystemRowDamage
  })
  const local = new LocalHints({
    selfId,
    store,
    log,
    partitionOf: placement.partitionOf,
    onRangeMissed,
    hints,
    announce: () => peers.announceCondition()
  })
  return {
    store: hints,
    local: config.hints.enabled ? local : null,
    remoteHints: new RemoteHints(),
    delivery: createDelivery(needs, hints)
  }
}

function createDelivery(
  { ports, storage, network, marks, replica, budget }: HintNeeds,
  hints: HintStore
): HintDelivery {
  const { store } = storage
  const { selfId, cluster, peers, health, placement } = network
  return new HintDelivery({
    selfId,
    log: ports.log,
    random: ports.random,
    clock: network.clock,
    timers: peers.polls,
    deadlines: deadlinesOf(ports.timers),
    pollMs: network.pollMs,
    maxAgeMs: ports.config.hints.maxAgeMs,
    store,
    hints,
    budget,
    generations: cluster.generations,
    partitionOf: placement.partitionOf,
    replicasOf: placement.replicasOf,
    isUp: (id) => peers.isUp(id),
    onRangeMissed: (partition, target) => marks.missed(partition, target),
    isMajority: (key, ids) =>
      isMetBy(handoverQuorum(cluster.ring, placement.partitionOf(key)), (id) => ids.includes(id)),
    ringEpoch: () => cluster.ring.epoch,
    isLeaving: () => !cluster.ring.memberIds.includes(selfId),
    canTake: (id, kind) => health.accepts(id, kind) && !health.hangs(id),
    otherRegionOf: (id) => (cluster.isFar(id) ? cluster.regionOf(id) : null),
    send: senderOf(network, replica),
    isHeldHere: (key, versions) => isHeldHere(store, key, versions)
  })
}

/** Returns the function that sends one hint to its targets. This node may be one of them. */
function senderOf({ selfId, relays }: NodeNetwork, { local }: Replica): HintPassOptions['send'] {
  return (to, key, versions, bytesInFlight, done) => {
    if (to.includes(selfId)) {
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
        isHint: true,
        sender: ''
      },
      cause: 'hint',
      channel: 'bulk',
      timeoutMs: deliveryTimeoutMsMin + bytesInFlight / peerBytesPerMsMin,
      pace: 'backlog',
      onOutcome: ({ node }, outcome) => done(node, classify(outcome))
    })
  }
}

/** A full, overloaded or unreachable target is backpressure. Other refusals concern one hint. */
function classify(outcome: SentOutcome): DeliveryOutcome {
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
function isHeldHere(store: Store, key: ObjectKey, versions: Versions): boolean {
  if (!store.isLoaded(key)) return false
  try {
    const held = store.read(key)?.versions ?? []
    return held.length > 0 && sameVersions(merge(held, versions, modeOf(key)), held)
  } catch (thrown) {
    if (thrown instanceof DamagedRowError || thrown instanceof AnnealError) return false
    throw thrown
  }
}
