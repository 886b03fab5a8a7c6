import { latin1Bytes, noBytes } from '../../core/bytes.ts'
import { mebi } from '../../core/limits.ts'
import type { TimerHandle } from '../../core/ports.ts'
import {
  encodeWatermark,
  meetWatermarks,
  noWatermark
} from '../../repair/tombstones/watermark-vector.ts'
import { smallRegionMembersMax } from '../../ring/fallbacks.ts'
import { allPartitions, type Ring } from '../../ring/ring.ts'
import type { ObjectKey } from '../../storage/rows/keys.ts'
import type { Row } from '../../storage/rows/row-codec.ts'
import { hasDot } from '../../storage/versions/version.ts'
import type { Body } from '../peers/codec/frames.ts'
import type { CoordinatorContext } from '../quorum/coordinator-context.ts'
import type { Bookmarks } from './bookmarks.ts'
import {
  decodeTopic,
  inMessages,
  type Topic,
  TopicIndex,
  type WatchPath,
  watchPathOf
} from './topics.ts'

export interface NotifierParts {
  readonly bookmarks: Bookmarks
  /** See `Collection.expiredBeforeMs`. */
  readonly expiredBeforeMs: () => number
  /** Passes notices to the watchers on this node. */
  readonly notifySelf: (request: Body<'notify'>) => void
}

/** What one watching node has subscribed to. */
interface Subscriber {
  readonly node: string
  readonly feed: number
  readonly topics: Set<Topic>
  /** The changed keys that are not on their way yet. */
  queue: Set<WatchPath>
  queueBytes: number
  /** Resolves once all notices so far have arrived, or the subscription has ended. */
  sent: Promise<void>
  lease: TimerHandle | null
}

/** The seconds between two renewals. They grow with the members, so that a node sends about six renewals a second. */
export function renewalSeconds({ isLarge, memberIds }: Ring): number {
  return isLarge ? Math.ceil(memberIds.length / smallRegionMembersMax) : 1
}

/** A subscription ends if it is not renewed for this long, for each second between two renewals. */
const leaseMs = 10_000
const notifyTimeoutMs = 3000
/** A subscription with a longer queue ends. Its node then scans for what it has missed. */
const queueBytesMax = 4 * mebi
const queuedPathBytes = 64

const unknownFeed: Body<'subscribed'> = {
  kind: 'subscribed',
  isKnown: false,
  epoch: '',
  watermark: noBytes,
  expiredBeforeMs: 0
}

/**
 * The replica's side of a watch: it tells the subscribed nodes which keys have changed. A subscription never skips a
 * notice. If one cannot be delivered, the subscription ends, and the next renewal reports that.
 */
export class Notifier {
  /** The notices that were sent since the node started. */
  notices = 0
  readonly #context: CoordinatorContext
  readonly #parts: NotifierParts
  readonly #subscribers = new Map<string, Subscriber>()
  readonly #index = new TopicIndex<Subscriber>()

  constructor(context: CoordinatorContext, parts: NotifierParts) {
    this.#context = context
    this.#parts = parts
  }

  get subscribers(): number {
    return this.#subscribers.size
  }

  /** Opens, changes or renews the subscription of a node. Errors: DecodeError. */
  async answer(request: Body<'subscribe'>, node: string): Promise<Body<'subscribed'>> {
    const { timers, cluster } = this.#context
    const [added, removed] = [request.add.map(decodeTopic), request.remove.map(decodeTopic)]
    this.#parts.bookmarks.meet(request.run)
    if (request.isFirst) this.#open(node, request.feed)
    const subscriber = this.#subscribers.get(node)
    if (subscriber?.feed !== request.feed) return unknownFeed
    timers.clear(subscriber.lease)
    subscriber.lease = timers.set(
      () => this.#end(subscriber),
      leaseMs * renewalSeconds(cluster.ring)
    )
    this.#change(subscriber, added, removed)
    if (!request.wantsCheckpoint) return { ...unknownFeed, isKnown: true }
    const { epoch } = cluster.ring
    const watermark = encodeWatermark(this.#leastWatermark())
    const expiredBeforeMs = Math.min(this.#parts.expiredBeforeMs(), Number.MAX_SAFE_INTEGER)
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
    this.#context.timers.clear(subscriber.lease)
    subscriber.queue.clear()
    this.#change(subscriber, [], [...subscriber.topics])
  }

  #change(subscriber: Subscriber, added: readonly Topic[], removed: readonly Topic[]): void {
    const { store, hintStore } = this.#context
    for (const topic of added) {
      subscriber.topics.add(topic)
      this.#index.add(topic, subscriber)
    }
    for (const topic of removed) {
      subscriber.topics.delete(topic)
      this.#index.delete(topic, subscriber)
    }
    // Without topics, the write path does not call this class at all.
    store.onRowChange = this.#index.isEmpty ? null : this.#onRowChange
    hintStore.onHint = this.#index.isEmpty ? null : this.#notify
  }

  /** A node that is being filled or emptied stays silent, because no read asks it. */
  readonly #onRowChange = (key: ObjectKey, before: Row | null, after: Row | null) => {
    const { selfId, replicasOf } = this.#context
    if (isVisibleChange(before, after) && replicasOf(key).includes(selfId)) this.#notify(key)
  }

  readonly #notify = ({ bucket, key }: ObjectKey) => {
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
    const { selfId, peers } = this.#context
    const { node, queue } = subscriber
    subscriber.queue = new Set()
    subscriber.queueBytes = 0
    for (const paths of inMessages(queue)) {
      const request = { kind: 'notify', paths: paths.map(latin1Bytes) } as const
      this.notices += paths.length
      if (node === selfId) this.#parts.notifySelf(request)
      else if ((await peers.ask(node, 'small', request, notifyTimeoutMs)).kind !== 'acknowledged') {
        return this.#end(subscriber)
      }
    }
  }

  /** The writes that have reached all replicas in every partition of this node. */
  #leastWatermark() {
    const { selfId, cluster, watermarks } = this.#context
    const { ring } = cluster
    const own = allPartitions(ring)
      .filter((partition) => ring.replicas(partition).includes(selfId))
      .map((partition) => watermarks.vector(partition))
    return own.length === 0 ? noWatermark : own.reduce(meetWatermarks)
  }
}

/** Whether a row has gained a version or lost a value. The collection of a tombstone does neither. */
function isVisibleChange(before: Row | null, after: Row | null): boolean {
  const [old, current] = [before?.versions ?? [], after?.versions ?? []]
  if (current.some(({ dot }) => !hasDot(old, dot))) return true
  const values = current.filter(({ tombstone }) => !tombstone)
  return old.some(({ tombstone, dot }) => !tombstone && !hasDot(values, dot))
}
