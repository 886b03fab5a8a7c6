import { latin1Bytes, noBytes } from '../../core/bytes.ts'
import { mebi } from '../../core/limits.ts'
import type { TimerHandle, Timers } from '../../core/ports.ts'
import {
  encodeWatermark,
  meetWatermarks,
  noWatermark,
  type WatermarkVector
} from '../../repair/tombstones/watermark-vector.ts'
import { smallRegionMembersMax } from '../../ring/fallbacks.ts'
import { allPartitions, type Ring } from '../../ring/ring.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Row } from '../../storage/rows/row-codec.ts'
import { hasDot } from '../../storage/versions/version.ts'
import type { Body } from '../peers/requests.ts'
import type { Bookmarks } from './bookmarks.ts'
import {
  decodeTopic,
  inMessages,
  type Topic,
  TopicIndex,
  type WatchPath,
  watchPathOf
} from './topics.ts'
import type { WatchedCluster, WatchedReplica, WatchPeers, WriteListener } from './watch-ports.ts'

interface NotifierParts {
  readonly timers: Timers
  readonly cluster: Pick<WatchedCluster, 'selfId' | 'ring' | 'replicasOf'>
  readonly peers: Pick<WatchPeers, 'ask'>
  readonly replica: WatchedReplica
  readonly bookmarks: Bookmarks
  /** Passes notices to the watchers on this node. */
  readonly notifySelf: (request: Body<'notify'>) => void
}

/** What one watching node has subscribed to. */
interface Subscriber {
  readonly node: string
  /** The id of the watching node's `Feed`. */
  readonly feed: number
  readonly topics: Set<Topic>
  /** The changed keys whose notices have not been sent yet. */
  queue: Set<WatchPath>
  queueBytes: number
  /** Resolves once all notices so far have arrived, or the subscription has ended. */
  sent: Promise<void>
  /** Ends the subscription unless it is renewed first. */
  lease: TimerHandle | null
}

/**
 * Returns the seconds between two renewals of a subscription. The interval grows with the number of members, so that a
 * node sends about six renewals a second.
 */
export function renewalSeconds({ isLarge, memberIds }: Ring): number {
  return isLarge ? Math.ceil(memberIds.length / smallRegionMembersMax) : 1
}

/** A subscription ends after this many renewal intervals without a renewal. */
const missedRenewalsMax = 10
const notifyTimeoutMs = 3000
/** A subscription with a longer queue ends. Its node then scans for what it has missed. */
const queueBytesMax = 4 * mebi
/** The memory that a queued path takes beyond its characters. */
const queuedPathBytes = 64

/** Protobuf has no null, so a reply without a checkpoint has the default values in these fields. */
const noCheckpoint = { epoch: '', watermark: noBytes, expiredBeforeMs: 0 }
/** The reply to a request that has asked for no checkpoint. */
const renewed: Body<'subscribed'> = { kind: 'subscribed', isKnown: true, ...noCheckpoint }
/** The reply to a request for a subscription that has ended. */
const unknownFeed: Body<'subscribed'> = { kind: 'subscribed', isKnown: false, ...noCheckpoint }

/**
 * The replica's side of a watch: it tells the subscribed nodes which keys have changed. A subscription never skips a
 * notice. If one cannot be delivered, the subscription ends, and the next renewal reports that.
 */
export class Notifier {
  /** The number of notices that were sent since the node started. */
  notices = 0
  readonly #parts: NotifierParts
  readonly #subscribers = new Map<string, Subscriber>()
  readonly #index = new TopicIndex<Subscriber>()
  readonly #listener: WriteListener = {
    onRowChange: (key, before, after) => this.#onRowChange(key, before, after),
    onHint: (key) => this.#notify(key)
  }

  constructor(parts: NotifierParts) {
    this.#parts = parts
  }

  /** The number of nodes that are subscribed. */
  get subscribers(): number {
    return this.#subscribers.size
  }

  /** Opens, changes or renews the subscription of a node. Errors: DecodeError. */
  async answer(request: Body<'subscribe'>, node: string): Promise<Body<'subscribed'>> {
    const { timers, cluster, replica, bookmarks } = this.#parts
    const added = request.add.map(decodeTopic)
    const removed = request.remove.map(decodeTopic)
    bookmarks.meet(request.run)
    if (request.isFirst) this.#open(node, request.feed)
    const subscriber = this.#subscribers.get(node)
    if (subscriber?.feed !== request.feed) return unknownFeed
    timers.clear(subscriber.lease)
    const leaseMs = missedRenewalsMax * renewalSeconds(cluster.ring()) * 1000
    subscriber.lease = timers.set(() => this.#end(subscriber), leaseMs)
    this.#change(subscriber, added, removed)
    if (!request.wantsCheckpoint) return renewed
    const { epoch } = cluster.ring()
    const watermark = encodeWatermark(this.#leastWatermark())
    const expiredBeforeMs = Math.min(replica.expiredBeforeMs(), Number.MAX_SAFE_INTEGER)
    // The checkpoint must not overtake the notices of the changes that it covers.
    await subscriber.sent
    if (this.#subscribers.get(node) !== subscriber) return unknownFeed
    return { kind: 'subscribed', isKnown: true, epoch, watermark, expiredBeforeMs }
  }

  #open(node: string, feed: number): void {
    const earlier = this.#subscribers.get(node)
    if (earlier !== undefined) this.#end(earlier)
    this.#subscribers.set(node, {
      node,
      feed,
      topics: new Set(),
      queue: new Set(),
      queueBytes: 0,
      sent: Promise.resolve(),
      lease: null
    })
  }

  #end(subscriber: Subscriber): void {
    if (this.#subscribers.get(subscriber.node) !== subscriber) return
    this.#subscribers.delete(subscriber.node)
    this.#parts.timers.clear(subscriber.lease)
    subscriber.queue.clear()
    this.#change(subscriber, [], [...subscriber.topics])
  }

  #change(subscriber: Subscriber, added: readonly Topic[], removed: readonly Topic[]): void {
    for (const topic of added) {
      subscriber.topics.add(topic)
      this.#index.add(topic, subscriber)
    }
    for (const topic of removed) {
      subscriber.topics.delete(topic)
      this.#index.delete(topic, subscriber)
    }
    // Without topics, the write path does not call this class at all.
    this.#parts.replica.setListener(this.#index.isEmpty ? null : this.#listener)
  }

  #onRowChange(key: ObjectKey, before: Row | null, after: Row | null): void {
    const { cluster } = this.#parts
    if (!isVisibleChange(before, after)) return
    // A node that is still receiving a partition, or is handing it over, sends no notices for it, because no read asks that node.
    if (cluster.replicasOf(key).includes(cluster.selfId)) this.#notify(key)
  }

  /** Queues a notice for each subscriber that follows the key. */
  #notify({ bucket, key }: ObjectKey): void {
    const path = watchPathOf(bucket, key)
    this.#index.match(path, (subscriber) => {
      const { queue } = subscriber
      if (queue.has(path)) return
      if (queue.size === 0) subscriber.sent = subscriber.sent.then(() => this.#send(subscriber))
      queue.add(path)
      subscriber.queueBytes += path.length + queuedPathBytes
      if (subscriber.queueBytes > queueBytesMax) this.#end(subscriber)
    })
  }

  async #send(subscriber: Subscriber): Promise<void> {
    const { cluster, peers, notifySelf } = this.#parts
    const { node, queue } = subscriber
    subscriber.queue = new Set()
    subscriber.queueBytes = 0
    for (const paths of inMessages(queue)) {
      const request = { kind: 'notify', paths: paths.map(latin1Bytes) } as const
      this.notices += paths.length
      if (node === cluster.selfId) {
        notifySelf(request)
        continue
      }
      const reply = await peers.ask(node, 'small', request, notifyTimeoutMs)
      if (reply.kind !== 'acknowledged') return this.#end(subscriber)
    }
  }

  /** The writes that have reached all replicas in every partition of this node. */
  #leastWatermark(): WatermarkVector {
    const { cluster, replica } = this.#parts
    const ring = cluster.ring()
    const own = allPartitions(ring)
      .filter((partition) => ring.replicas(partition).includes(cluster.selfId))
      .map((partition) => replica.watermarkOf(partition))
    return own.length === 0 ? noWatermark : own.reduce(meetWatermarks)
  }
}

/** Whether a row has gained a version or lost a value. The collection of a tombstone does neither. */
function isVisibleChange(before: Row | null, after: Row | null): boolean {
  const old = before?.versions ?? []
  const current = after?.versions ?? []
  // A lock, its release and a receipt each give a consistent key a new version, which keeps the revision of its value.
  const [was, is] = [old[0], current[0]]
  if (was?.acceptance && was.acceptance.revision === is?.acceptance?.revision)
    return was.tombstone !== is.tombstone
  if (current.some(({ dot }) => !hasDot(old, dot))) return true
  const values = current.filter(({ tombstone }) => !tombstone)
  return old.some(({ tombstone, dot }) => !tombstone && !hasDot(values, dot))
}
