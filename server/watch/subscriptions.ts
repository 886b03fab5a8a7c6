import { latin1Of } from '../../core/bytes.ts'
import { AnnealError, notReady } from '../../core/errors.ts'
import { getOrCreate } from '../../core/maps.ts'
import type { Clock, RandomSource, TimerHandle, Timers } from '../../core/ports.ts'
import { deadlinesOf, withTimeLimit } from '../../core/waiting.ts'
import {
  joinWatermarks,
  meetWatermarks,
  noWatermark,
  type WatermarkVector
} from '../../repair/tombstones/watermark-vector.ts'
import { countHosts } from '../../ring/hosts.ts'
import { isMetBy, majority } from '../../ring/quorum.ts'
import { allPartitions, type Ring } from '../../ring/ring.ts'
import type { Body } from '../peers/codec/frames.ts'
import type { Bookmarks } from './bookmarks.ts'
import { Feed, type FeedOwner, type FeedReport } from './feed.ts'
import { Notifier, renewalSeconds } from './notifier.ts'
import { SharedWork } from './shared-work.ts'
import { keyIn, type Topic, TopicIndex } from './topics.ts'
import type { Alarm } from './watch-client.ts'
import type { WatchedCluster, WatchedReplica, WatchPeers } from './watch-ports.ts'

/** A bound on the changes of a bucket: the writes at or below a watermark, and the expiries up to a time. */
export interface Checkpoint {
  readonly watermark: WatermarkVector
  readonly timeMs: number
}

/** A waiting get, or a stream. */
export interface Watcher {
  readonly topic: Topic
  readonly alarm: Pick<Alarm, 'end'>
  /** The key, a latin1 string, may have changed. */
  onNotice(key: string): void
  /** Notices may have been missed. The watcher must call `Subscriptions.beginRead` and read all its keys again. */
  onGap(): void
  /**
   * Called about once a second, and when the properties of a bucket change. With a checkpoint, the watcher has received
   * the notices for all changes within it.
   */
  onRound(checkpoint: Checkpoint | null): void
  /** The node has been cut off for some time, so the other nodes may have changes that it cannot see. */
  onCutOff(error: AnnealError): void
}

/** The ring and the subscribed feeds when a watcher last began to read all its keys. */
interface Baseline {
  readonly ring: Ring
  readonly feeds: readonly Feed[]
}

interface SubscriptionsParts {
  readonly clock: Clock
  readonly timers: Timers
  readonly random: RandomSource
  readonly cluster: WatchedCluster
  readonly peers: WatchPeers
  readonly replica: WatchedReplica
  readonly bookmarks: Bookmarks
}

/** The quorum of a watch. It is a majority of the replicas, in this node's region if there are regions. */
export const watchQuorum = 'local_quorum'

/** The interval between two ticks. In a small cluster, each tick runs a round. */
const tickMs = 1000
const subscribeTimeoutMs = 4000
/** How long a round waits for a silent node. */
const roundPatienceMs = 1000
/** The watchers are told after the node has been cut off for this many ticks in a row. */
const cutOffTicksMax = 10
/** The most results of `isQuorum` that are cached. */
const knownNodeSetsMax = 256
const concurrentTurns = 32

/**
 * The watching node's side of a watch. It subscribes to the topics of its watchers on every node, passes the notices on,
 * and detects the gaps between them. In a *round*, it renews all its subscriptions and moves the watchers' checkpoint.
 * See docs/internals/watch.md.
 */
export class Subscriptions {
  readonly notifier: Notifier
  readonly bookmarks: Bookmarks
  readonly #parts: SubscriptionsParts
  readonly #owner: FeedOwner
  readonly #index = new TopicIndex<Watcher>()
  readonly #watchers = new Map<Watcher, Baseline>()
  readonly #feeds = new Map<string, Feed>()
  /** The results of `isQuorum` in the current ring. */
  readonly #quorums = new Map<string, boolean>()
  readonly #rounds = new SharedWork(1)
  readonly #turns = new SharedWork(concurrentTurns)
  /** The ring to which `#quorums` applies. */
  #ring: Ring
  /** The watermark of the latest round. */
  #watermark = noWatermark
  #timer: TimerHandle | null = null
  #ticks = 0
  #cutOffTicks = 0
  #isStopping = false

  constructor(parts: SubscriptionsParts) {
    const { timers, cluster, peers, replica, bookmarks } = parts
    this.#parts = parts
    this.#ring = cluster.ring()
    this.bookmarks = bookmarks
    this.notifier = new Notifier({
      timers,
      cluster,
      peers,
      replica,
      bookmarks,
      notifySelf: (request) => this.receive(request)
    })
    this.#owner = {
      archives: replica.archives,
      run: bookmarks.run,
      ask: (node, request) =>
        node === cluster.selfId
          ? this.notifier.answer(request, node)
          : peers.ask(node, 'small', request, subscribeTimeoutMs),
      isWanted: (topic) => this.#index.has(topic),
      onSubscribed: (topics) => {
        for (const topic of topics) this.#findGaps(this.#index.followersOf(topic))
      },
      onLost: (feed) => {
        if (this.#feeds.get(feed.node) === feed) this.#feeds.delete(feed.node)
        this.#findGaps()
      }
    }
    cluster.onChange(() => {
      this.#openFeeds()
      this.#findGaps()
    })
    cluster.onBucketChange(() => {
      for (const watcher of this.#watchers.keys()) watcher.onRound(null)
    })
  }

  /** Adds a watcher. Its `onGap` is called once its topic is subscribed. Errors: `not_ready` if the node is stopping. */
  add(watcher: Watcher): void {
    if (this.#isStopping) throw stopping(this.#parts.cluster.selfId)
    const isNew = !this.#index.has(watcher.topic)
    this.#index.add(watcher.topic, watcher)
    this.#watchers.set(watcher, { ring: this.#parts.cluster.ring(), feeds: [] })
    if (isNew) for (const feed of this.#feeds.values()) feed.update(watcher.topic)
    this.#openFeeds()
    this.#findGaps([watcher])
    this.#scheduleTick()
  }

  /** Removes a watcher, and unsubscribes from its topic if no other watcher follows it. */
  delete(watcher: Watcher): void {
    if (!this.#watchers.delete(watcher)) return
    this.#index.delete(watcher.topic, watcher)
    if (this.#index.has(watcher.topic)) return
    for (const feed of this.#feeds.values()) feed.update(watcher.topic)
  }

  /** Notes that the watcher begins to read all its keys, which makes up for the notices that it has missed so far. */
  beginRead(watcher: Watcher): void {
    if (!this.#watchers.has(watcher)) return
    const feeds = this.#feedsOf(watcher.topic)
    this.#watchers.set(watcher, { ring: this.#parts.cluster.ring(), feeds })
  }

  /** Passes the notices of a node to the watchers. */
  receive({ paths }: Body<'notify'>): void {
    for (const bytes of paths) {
      const path = latin1Of(bytes)
      this.#index.match(path, (watcher) => watcher.onNotice(keyIn(path)))
    }
  }

  /** Runs a round that begins after this call. Resolves with writes that have reached all replicas in every partition. */
  round(): Promise<WatermarkVector> {
    return this.#rounds.run('round', () => this.#runRound())
  }

  /**
   * Resolves when a watcher may do one read or send one event. Each tick of the event loop has only a few turns, so that other
   * requests get in between. Callers that give the same name while it waits share one turn.
   */
  turn(name: unknown = Symbol()): Promise<void> {
    const { timers } = this.#parts
    return this.#turns.run(name, () => new Promise<void>((resolve) => timers.atEndOfTick(resolve)))
  }

  /** Whether these nodes include the quorum of a watch in every partition. */
  isQuorum(nodes: readonly string[]): boolean {
    const { cluster } = this.#parts
    const ring = cluster.ring()
    if (ring !== this.#ring || this.#quorums.size >= knownNodeSetsMax) this.#quorums.clear()
    this.#ring = ring
    const name = nodes.toSorted().join(' ')
    const isMetIn = (partition: number) =>
      isMetBy(cluster.quorumOf(watchQuorum, partition), (id) => nodes.includes(id))
    return getOrCreate(this.#quorums, name, () => allPartitions(ring).every(isMetIn))
  }

  /**
   * Returns an error if this node is cut off, and otherwise null. A node that is cut off gets no notices and starts no
   * reads, so without this check its watchers would look healthy for ever.
   *
   * The node must reach a majority of the hosts in its region, because no other node there would serve its clients better.
   * A host that is alone in its region is always such a majority, so it must reach a majority of the whole cluster instead.
   */
  cutOffError(): AnnealError | null {
    const { cluster, peers } = this.#parts
    const { selfId } = cluster
    const ring = cluster.ring()
    const near = ring.memberIds.filter((id) => ring.regionOf(id) === ring.regionOf(selfId))
    const region = countHosts(ring, near, peers.isRunning)
    const { hosts, passing } =
      region.hosts > 1 ? region : countHosts(ring, ring.memberIds, peers.isRunning)
    if (hosts === 0 || passing >= majority(hosts)) return null
    const message = `node ${selfId} reaches only ${passing} of ${hosts} hosts and may miss changes; continue on another node`
    return new AnnealError('quorum_unavailable', message)
  }

  /** Ends all watchers, and refuses new ones. */
  stop(): void {
    this.#isStopping = true
    for (const watcher of this.#watchers.keys())
      watcher.alarm.end(stopping(this.#parts.cluster.selfId))
  }

  /** Returns the feeds whose nodes have confirmed the topic. */
  #feedsOf(topic: Topic): Feed[] {
    return [...this.#feeds.values()].filter((feed) => feed.has(topic))
  }

  /** Opens a feed to each running member that has none. */
  #openFeeds(): void {
    if (this.#watchers.size === 0) return
    const { cluster, peers, random } = this.#parts
    for (const node of [cluster.selfId, ...cluster.ring().memberIds]) {
      if (this.#feeds.has(node) || !peers.isRunning(node)) continue
      const feed = new Feed(this.#owner, node, Math.floor(random.fraction() * 2 ** 32))
      this.#feeds.set(node, feed)
      for (const topic of this.#index.topics) feed.update(topic)
    }
  }

  /**
   * A watcher has no gap while a quorum of the feeds of its baseline is unbroken, because the last replica of that quorum
   * to store a write sends a notice. Otherwise it must read again, as soon as it has a feed that the baseline lacks.
   */
  #findGaps(watchers: Iterable<Watcher> = this.#watchers.keys()): void {
    for (const watcher of watchers) {
      const baseline = this.#watchers.get(watcher)
      if (baseline === undefined) continue
      const current = this.#feedsOf(watcher.topic)
      const unbroken = current.filter((feed) => baseline.feeds.includes(feed))
      const hasNewFeed = unbroken.length < current.length
      const hasGap = hasNewFeed && !this.isQuorum(unbroken.map(({ node }) => node))
      if (hasGap || baseline.ring !== this.#parts.cluster.ring()) watcher.onGap()
    }
  }

  /** Schedules the next tick, unless one is scheduled or running. The ticks stop when the last watcher has gone. */
  #scheduleTick(): void {
    if (this.#timer !== null) return
    this.#timer = this.#parts.timers.set(() => {
      void this.#tick().then(() => this.#afterTick())
    }, tickMs)
  }

  #afterTick(): void {
    this.#timer = null
    this.#detectCutOff()
    if (this.#watchers.size > 0) this.#scheduleTick()
    else this.#feeds.clear()
  }

  /**
   * Runs a round if one is due. Between the rounds of a large cluster, only the feeds of nodes that are down or have just come up
   * are renewed, because those are probably lost.
   */
  async #tick(): Promise<void> {
    const { cluster, peers } = this.#parts
    this.#ticks++
    if (this.#ticks % renewalSeconds(cluster.ring()) === 0) {
      await this.round()
      return
    }
    for (const [node, feed] of this.#feeds) if (peers.upForMs(node) < 2 * tickMs) void feed.report()
    this.#openFeeds()
    for (const watcher of this.#watchers.keys()) watcher.onRound(null)
  }

  #detectCutOff(): void {
    const error = this.#watchers.size > 0 ? this.cutOffError() : null
    this.#cutOffTicks = error === null ? 0 : this.#cutOffTicks + 1
    if (error === null || this.#cutOffTicks < cutOffTicksMax) return
    for (const watcher of this.#watchers.keys()) watcher.onCutOff(error)
  }

  /**
   * Renews the feeds, and gives the watchers their checkpoint. Its watermark is that of the previous round: those writes
   * were on all replicas before this round began, so their notices have arrived before the reports of this round.
   */
  async #runRound(): Promise<WatermarkVector> {
    if (this.#watchers.size === 0) return this.#watermark
    const { cluster, clock, timers } = this.#parts
    const ring = cluster.ring()
    const startedMs = clock.now()
    this.#openFeeds()
    const arrived: FeedReport[] = []
    const asked = this.#feeds.values().map(async (feed) => {
      const report = await feed.report()
      if (report !== null) arrived.push(report)
    })
    await withTimeLimit(deadlinesOf(timers), roundPatienceMs, Promise.all(asked))
    const reports = arrived.filter(({ epoch }) => epoch === ring.epoch)
    const timeMs = Math.min(startedMs, ...reports.map((report) => report.expiredBeforeMs - 1))
    const checkpoint = { watermark: this.#watermark, timeMs }
    this.#watermark = clusterWatermark(ring, reports)
    for (const [watcher, baseline] of this.#watchers) {
      const unbroken = reports.filter(({ feed }) => baseline.feeds.includes(feed))
      const isSameRing = baseline.ring === ring && cluster.ring() === ring
      const hasAllNotices = isSameRing && this.isQuorum(unbroken.map(({ feed }) => feed.node))
      watcher.onRound(hasAllNotices ? checkpoint : null)
    }
    return this.#watermark
  }
}

/** Returns the minimum, over all partitions, of the highest watermark that a replica of the partition has reported. */
function clusterWatermark(ring: Ring, reports: readonly FeedReport[]): WatermarkVector {
  const byNode = new Map(reports.map(({ feed, watermark }) => [feed.node, watermark]))
  const highestIn = (partition: number): WatermarkVector => {
    const reported = ring.replicas(partition).map((id) => byNode.get(id) ?? noWatermark)
    return reported.reduce(joinWatermarks, noWatermark)
  }
  return allPartitions(ring).map(highestIn).reduce(meetWatermarks)
}

function stopping(node: string): AnnealError {
  return notReady(`node ${node} is stopping; continue on another node`)
}
