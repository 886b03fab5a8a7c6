import { latin1Of } from '../../core/bytes.ts'
import { type AnnealError, notReady } from '../../core/errors.ts'
import type { Clock, RandomSource, TimerHandle, Timers } from '../../core/ports.ts'
import { deadlinesOf, withTimeLimit } from '../../core/waiting.ts'
import {
  joinWatermarks,
  meetWatermarks,
  noWatermark,
  type WatermarkVector
} from '../../repair/tombstones/watermark-vector.ts'
import { allPartitions, type Ring } from '../../ring/ring.ts'
import type { Body } from '../peers/requests.ts'
import type { Bookmarks } from './bookmarks.ts'
import { Feed, type FeedOwner, type FeedReport } from './feed.ts'
import { Notifier, renewalSeconds } from './notifier.ts'
import { SharedWork } from './shared-work.ts'
import { keyIn, type Topic, TopicIndex } from './topics.ts'
import type { Alarm } from './watch-client.ts'
import type { WatchedCluster, WatchedReplica, WatchPeers } from './watch-ports.ts'
import { WatchQuorum } from './watch-quorum.ts'
import { WatcherTurns } from './watcher-turns.ts'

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

export interface SubscriptionsParts {
  readonly clock: Clock
  readonly timers: Timers
  readonly random: RandomSource
  readonly cluster: WatchedCluster
  readonly peers: WatchPeers
  readonly replica: WatchedReplica
  readonly bookmarks: Bookmarks
}

/** The interval between two checks of the feeds. In a small cluster, each check runs a round. */
const checkIntervalMs = 1000
/** A node that has been up for less than this may have restarted since the previous check. */
const recentlyUpMs = 2 * checkIntervalMs
/** The id of a feed is a random 32-bit number. */
const feedIds = 2 ** 32
const subscribeTimeoutMs = 4000
/** How long a round waits for a silent node. */
const roundPatienceMs = 1000
/** The watchers are told after the node has been cut off for this many checks in a row. */
const cutOffChecksMax = 10

/**
 * The watching node's side of a watch. It subscribes to the topics of its watchers on every node, passes the notices on,
 * and detects the gaps between them. In a *round*, it renews all its subscriptions and moves the watchers' checkpoint.
 * See docs/internals/documents.md#watches.
 */
export class Subscriptions {
  readonly notifier: Notifier
  readonly bookmarks: Bookmarks
  readonly quorum: WatchQuorum
  readonly turns: WatcherTurns
  readonly #parts: SubscriptionsParts
  readonly #owner: FeedOwner
  readonly #index = new TopicIndex<Watcher>()
  readonly #watchers = new Map<Watcher, Baseline>()
  readonly #feeds = new Map<string, Feed>()
  readonly #rounds = new SharedWork(1)
  /** The watermark of the latest round. */
  #watermark = noWatermark
  #timer: TimerHandle | null = null
  #checks = 0
  #cutOffChecks = 0
  #isStopping = false

  constructor(parts: SubscriptionsParts) {
    const { timers, cluster, peers, replica, bookmarks } = parts
    this.#parts = parts
    this.quorum = new WatchQuorum(cluster, peers)
    this.turns = new WatcherTurns(timers)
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
        for (const topic of topics) this.#reportGaps(this.#index.followersOf(topic))
      },
      onLost: (feed) => {
        if (this.#feeds.get(feed.node) === feed) this.#feeds.delete(feed.node)
        this.#reportGaps()
      }
    }
    cluster.onChange(() => {
      this.#openFeeds()
      this.#reportGaps()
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
    this.#reportGaps([watcher])
    this.#scheduleCheck()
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
      const feed = new Feed(this.#owner, node, Math.floor(random.fraction() * feedIds))
      this.#feeds.set(node, feed)
      for (const topic of this.#index.topics) feed.update(topic)
    }
  }

  /**
   * Calls `onGap` on the watchers that may have missed a notice. A watcher misses none while a quorum of the feeds of its
   * baseline is unbroken, because the last replica of that quorum to store a write sends a notice. A watcher that has lost
   * this quorum must read its keys again. It is told so once it has a new feed, or when the ring has changed.
   */
  #reportGaps(watchers: Iterable<Watcher> = this.#watchers.keys()): void {
    for (const watcher of watchers) {
      const baseline = this.#watchers.get(watcher)
      if (baseline === undefined) continue
      const current = this.#feedsOf(watcher.topic)
      const unbroken = current.filter((feed) => baseline.feeds.includes(feed))
      const hasNewFeed = unbroken.length < current.length
      const hasGap = hasNewFeed && !this.quorum.isMetBy(unbroken.map(({ node }) => node))
      if (hasGap || baseline.ring !== this.#parts.cluster.ring()) watcher.onGap()
    }
  }

  /** Schedules the next check, unless one is scheduled or running. The checks stop when the last watcher has gone. */
  #scheduleCheck(): void {
    if (this.#timer !== null) return
    this.#timer = this.#parts.timers.set(() => {
      void this.#checkFeeds().then(() => this.#afterCheck())
    }, checkIntervalMs)
  }

  #afterCheck(): void {
    this.#timer = null
    this.#detectCutOff()
    if (this.#watchers.size > 0) this.#scheduleCheck()
    else this.#feeds.clear()
  }

  /**
   * Runs a round if one is due. Between the rounds of a large cluster, only the feeds of nodes that are down or have just come up
   * are renewed, because those are probably lost.
   */
  async #checkFeeds(): Promise<void> {
    const { cluster, peers } = this.#parts
    this.#checks++
    if (this.#checks % renewalSeconds(cluster.ring()) === 0) {
      await this.round()
      return
    }
    for (const [node, feed] of this.#feeds)
      if (peers.upForMs(node) < recentlyUpMs) void feed.report()
    this.#openFeeds()
    for (const watcher of this.#watchers.keys()) watcher.onRound(null)
  }

  #detectCutOff(): void {
    const error = this.#watchers.size > 0 ? this.quorum.cutOffError() : null
    this.#cutOffChecks = error === null ? 0 : this.#cutOffChecks + 1
    if (error === null || this.#cutOffChecks < cutOffChecksMax) return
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
      const hasAllNotices = isSameRing && this.quorum.isMetBy(unbroken.map(({ feed }) => feed.node))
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
