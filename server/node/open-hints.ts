import { AnnealError } from '../../core/errors.ts'
import { peerBytesPerMsMin } from '../../core/limits.ts'
import type { Clock, Log, RandomSource, Timers } from '../../core/ports.ts'
import { type DeliveryOutcome, HintDelivery } from '../../repair/hints/hint-delivery.ts'
import type { DeliveryVerdict } from '../../repair/pacing/delivery-pace.ts'
import type { WorkShare } from '../../repair/pacing/work-share.ts'
import { HintsElsewhere } from '../../repair/tombstones/hints-elsewhere.ts'
import { partitionOf } from '../../ring/token.ts'
import { HintStore } from '../../storage/hints/hint-store.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import { DamagedRowError, type Store } from '../../storage/rows/store.ts'
import { encodeObject } from '../../storage/versions/object-codec.ts'
import {
  type ConflictMode,
  merge,
  sameVersions,
  type Versions
} from '../../storage/versions/version.ts'
import type { WriteKind } from '../../storage/versions/write-kind.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { Outcome } from '../peers/peer-link.ts'
import type { Peers } from '../peers/peers.ts'
import { LocalHints } from '../replica/local-hints.ts'
import type { LocalReplica } from '../replica/local-replica.ts'

export interface HintedHandoffOptions {
  readonly selfId: string
  readonly partitions: number
  readonly store: Store
  readonly clock: Clock
  readonly timers: Timers
  readonly random: RandomSource
  readonly lookEveryMs: number
  readonly log: Log
  readonly settings: {
    readonly enabled: boolean
    readonly maxBytesPerTarget: number
    readonly maxAgeMs: number
  }
  readonly modeOf: (key: ObjectKey) => ConflictMode
  readonly beforeWrite: () => void
  readonly accepts: (kind: WriteKind) => boolean
  readonly onRangeMissed: (partition: number, target: string) => void
  /** See `HintStoreOptions`. */
  readonly onUnreadable: (thrown: unknown) => void
  readonly followDamage: (callback: (row: Buffer, reason: string) => void) => void
  /** Resolves once so many bytes may be sent to that node. */
  readonly budget: (bytes: number, to: string) => Promise<void>
  readonly share: WorkShare
  /** What the governor leaves of the full rate: 1 is all of it. */
  readonly rateLeft: () => number
  /** What is built later than the hints; nothing of it is asked for before `delivery` starts. */
  readonly parts: () => {
    readonly cluster: ClusterState
    readonly peers: Peers
    readonly local: LocalReplica
  }
}

/** The parts of hinted handoff on one node. */
export interface HintedHandoff {
  readonly store: HintStore
  /** Null where nothing new is kept; what was kept before is delivered all the same. */
  readonly local: LocalHints | null
  readonly elsewhere: HintsElsewhere
  readonly delivery: HintDelivery
}

const deliveryTimeoutMsMin = 10_000

/** Opens the hints; the caller starts and closes the delivery. Errors: as `HintStore.open`. */
export async function createHintedHandoff(options: HintedHandoffOptions): Promise<HintedHandoff> {
  const { selfId, partitions, settings, parts, accepts } = options
  const partitionOfKey = (key: ObjectKey) => partitionOf(key.token, partitions)
  const hints = await HintStore.open({
    ...options,
    bytesPerTargetMax: settings.maxBytesPerTarget,
    partitionOf: partitionOfKey
  })
  const announce = () => parts().peers.tellAll()
  const local = new LocalHints({ ...options, hints, partitionOf: partitionOfKey, announce })
  const delivery = new HintDelivery({
    ...options,
    hints,
    maxAgeMs: settings.maxAgeMs,
    partitionOf: partitionOfKey,
    replicasOf: (key) => parts().cluster.ring.replicas(partitionOfKey(key)),
    ringEpoch: () => parts().cluster.ring.epoch,
    canTake: (id, kind) => (id === selfId ? accepts(kind) : parts().peers.accepts(id, kind)),
    send: (...delivery) => send(options, ...delivery),
    isHeldHere: (key, versions) => isHeldHere(options, key, versions)
  })
  return {
    store: hints,
    local: settings.enabled ? local : null,
    elsewhere: new HintsElsewhere(),
    delivery
  }
}

function send(
  { selfId, parts }: HintedHandoffOptions,
  to: string,
  key: ObjectKey,
  versions: Versions,
  bytesInFlight: number,
  done: (outcome: DeliveryOutcome) => void
): void {
  if (to === selfId) {
    // No sync here: the deletion of the hint is a write barrier.
    parts().local.receiveHere(key, versions, (outcome) => {
      const verdict = outcome === 'repaired' ? 'acknowledged' : 'refused'
      done({ verdict, reason: outcome })
    })
    return
  }
  const object = encodeObject(versions, 'whole')
  const { bucket } = key
  const body = { kind: 'replicate', bucket, key: key.key, object, synced: true } as const
  const timeoutMs = deliveryTimeoutMsMin + bytesInFlight / peerBytesPerMsMin
  parts().peers.request(to, 'bulk', body, timeoutMs, (outcome) => done(judge(outcome)))
}

/** Full, slow and unreachable nodes are left alone for a while; any other refusal is about this one object. */
function judge(outcome: Outcome): DeliveryOutcome {
  if (outcome.kind === 'acknowledged') return { verdict: 'acknowledged', reason: 'acknowledged' }
  if (outcome.kind === 'noResponse') return { verdict: 'pushedBack', reason: outcome.reason }
  if (outcome.kind !== 'failure') return { verdict: 'refused', reason: 'unexpected' }
  const isAboutAll = ['overloaded', 'disk_full', 'epoch'].includes(outcome.code)
  const verdict: DeliveryVerdict = isAboutAll ? 'pushedBack' : 'refused'
  return { verdict, reason: outcome.code }
}

/**
 * Whether the own row would not change by the object. Whatever of the row is not on disk yet is there before the
 * deletion of the hint is, since batches are written in order.
 */
function isHeldHere(
  { store, modeOf }: HintedHandoffOptions,
  key: ObjectKey,
  versions: Versions
): boolean {
  try {
    const held = store.read(key)?.versions ?? []
    return held.length > 0 && sameVersions(merge(held, versions, modeOf(key)), held)
  } catch (thrown) {
    if (thrown instanceof DamagedRowError || thrown instanceof AnnealError) return false
    throw thrown
  }
}
