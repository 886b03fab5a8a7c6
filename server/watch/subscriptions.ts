import { latin1Of } from '../../core/bytes.ts'
import { AnnealError, notReady } from '../../core/errors.ts'
import { getOrCreate } from '../../core/maps.ts'
import type { TimerHandle } from '../../core/ports.ts'
import { withTimeLimit } from '../../core/waiting.ts'
import {
  joinWatermarks,
  meetWatermarks,
  noWatermark,
  type WatermarkVector
} from '../../repair/tombstones/watermark-vector.ts'
import { countHosts } from '../../ring/hosts.ts'
import { isMetBy, majority } from '../../ring/quorum.ts'
import type { Ring } from '../../ring/ring.ts'
import { allPartitions } from '../../ring/ring.ts'
import type { Body } from '../peers/codec/frames.ts'
import type { CoordinatorContext } from '../quorum/coordinator-context.ts'
import { quorumOf } from '../quorum/quorum.ts'
import { Bookmarks } from './bookmarks.ts'
import { Feed, type FeedOwner, type FeedReport } from './feed.ts'
import { Notifier, renewalSeconds } from './notifier.ts'
import { SharedWork } from './shared-work.ts'
import { keyIn, type Topic, TopicIndex } from './topics.ts'
import type { Alarm } from './watch-client.ts'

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

/** The quorum of a watch. It is a majority of the replicas, in this node's region if there are regions. */
export const watchQuorum = 'local_quorum'

const roundMs = 1000
/** How long a round waits for a silent node. */
const roundPatienceMs = 1000
/** The watchers are told after the node has been cut off for this many rounds in a row. */
const cutOffRoundsMax = 10
const knownNodeSetsMax = 256
const turnsPerTick = 32

/**
 * The watching node's side of a watch. It subscribes to the topics of its watchers on every node, passes the notices on,
 * and detects the gaps between them. See docs/internals/watch.md.
 */
export class Subscriptions {
  readonly notifier: Notifier
  readonly bookmarks: Bookmarks
  readonly #context: CoordinatorContext
  readonly #owner: FeedOwner
  readonly #index = new TopicIndex<Watcher>()
  readonly #watchers = new Map<Watcher, Baseline>()
  readonly #feeds = new Map<string, Feed>()
  /** The results of `isQuorum` in the current ring. */
  readonly #quorums = new Map<string, boolean>()
  readonly #rounds = new SharedWork(1)
  readonly #turns = new SharedWork(turnsPerTick)
  #ring: Ring
  /** The watermark of the latest round. */
  #watermark = noWatermark
  #timer: TimerHandle | null = null
  #ticks = 0
  #cutOffRounds = 0
  #isStopping = false

  constructor(context: CoordinatorContext, expiredBeforeMs: () => number) {
    const { cluster } = context
    this.#context = context
    this.#ring = cluster.ring
    this.bookmarks = new Bookmarks(context)
    this.notifier = new Notifier(context, {
      bookmarks: this.bookmarks,
      expiredBeforeMs,
      notifySelf: (request) => this.receive(request)
    })
    this.#owner = {
      notifier: this.notifier,
      run: this.bookmarks.run,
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
    cluster.buckets.onChange(() => {
      for (const watcher of this.#watchers.keys()) watcher.onRound(null)
    })
  }

  /** Adds a watcher. Its `onGap` is called once its topic is subscribed. Errors: `not_ready` if the node is stopping. */
  add(watcher: Watcher): void {
    if (this.#isStopping) throw stopping(this.#context.selfId)
    const isNew = !this.#index.has(watcher.topic)
    this.#index.add(watcher.topic, watcher)
    this.#watchers.set(watcher, { ring: this.#context.cluster.ring, feeds: [] })
    if (isNew) for (const feed of this.#feeds.values()) feed.update(watcher.topic)
    this.#openFeeds()
    this.#findGaps([watcher])
    this.#scheduleRound()
  }

  delete(watcher: Watcher): void {
    if (!this.#watchers.delete(watcher)) return
    this.#index.delete(watcher.topic, watcher)
    if (this.#index.has(watcher.topic)) return
    for (const feed of this.#feeds.values()) feed.update(watcher.topic)
  }

  /** Notes that the watcher begins to read all its keys, which makes up for the notices that it has missed so far. */
  beginRead(watcher: Watcher): void {
    if (!this.#watchers.has(watcher)) return
    const feeds = [...this.#feeds.values()].filter((feed) => feed.has(watcher.topic))
    this.#watchers.set(watcher, { ring: this.#context.cluster.ring, feeds })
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
    return this.#rounds.run('', () => this.#runRound())
  }

  /**
   * Resolves when a watcher may do one read or send one event. Each tick of the event loop has only a few turns, so that other
   * requests get in between. Callers that give the same name while it waits share one turn.
   */
  turn(name: unknown = Symbol()): Promise<void> {
    const { timers } = this.#context
    return this.#turns.run(name, () => new Promise<void>((resolve) => timers.atEndOfTick(resolve)))
  }

  /** Whether these nodes include the quorum of a watch in every partition. */
  isQuorum(nodes: readonly string[]): boolean {
    const { ring } = this.#context.cluster
    if (ring !== this.#ring || this.#quorums.size >= knownNodeSetsMax) this.#quorums.clear()
    this.#ring = ring
    const name = nodes.toSorted().join(' ')
    const isMetIn = (partition: number) =>
      isMetBy(quorumOf(this.#context, watchQuorum, partition), (id) => nodes.includes(id))
    return getOrCreate(this.#quorums, name, () => allPartitions(ring).every(isMetIn))
  }

  /**
   * Null unless this node is cut off. It then gets no notices, so no read fails, and its watchers would look healthy for
   * ever. A majority of its region is enough if replicas are counted by region, because no other node there would serve
   * them better. A host that is alone in its region is always such a majority, so it must reach one of the whole cluster.
   */
  cutOffError(): AnnealError | null {
    const { cluster, selfId, isUp } = this.#context
    const { ring } = cluster
    const near = ring.memberIds.filter((id) => ring.regionOf(id) === ring.regionOf(selfId))
    const region = countHosts(ring, near, isUp)
    const { hosts, passing } = region.hosts > 1 ? region : countHosts(ring, ring.memberIds, isUp)
    if (hosts === 0 || passing >= majority(hosts)) return null
    const message = `node ${selfId} reaches only ${passing} of ${hosts} hosts and may miss changes; continue on another node`
    return new AnnealError('quorum_unavailable', message)
  }

  /** Ends all watchers, and refuses new ones. */
  stop(): void {
    this.#isStopping = true
    for (const watcher of this.#watchers.keys()) watcher.alarm.end(stopping(this.#context.selfId))
  }

  #openFeeds(): void {
    if (this.#watchers.size === 0) return
    const { cluster, selfId, isUp } = this.#context
    for (const node of [selfId, ...cluster.ring.memberIds]) {
      if (this.#feeds.has(node) || !isUp(node)) continue
      const feed = new Feed(this.#context, this.#owner, node)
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
      const current = [...this.#feeds.values()].filter((feed) => feed.has(watcher.topic))
      const unbroken = current.filter((feed) => baseline.feeds.includes(feed))
      const mayGain = unbroken.length < current.length
      const hasGap = mayGain && !this.isQuorum(unbroken.map(({ node }) => node))
      if (hasGap || baseline.ring !== this.#context.cluster.ring) watcher.onGap()
    }
  }

  #scheduleRound(): void {
    const scheduleNext = () => {
      this.#timer = null
      this.#detectCutOff()
      if (this.#watchers.size > 0) this.#scheduleRound()
      else this.#feeds.clear()
    }
    this.#timer ??= this.#context.timers.set(() => void this.#tick().then(scheduleNext), roundMs)
  }

  /**
   * Runs a round if one is due. Between the rounds of a large cluster, only the feeds of nodes that are down or have just come up
   * are renewed, because those are probably lost.
   */
  async #tick(): Promise<void> {
    const { cluster, peers } = this.#context
    if (++this.#ticks % renewalSeconds(cluster.ring) === 0) {
      await this.round()
      return
    }
    for (const [node, feed] of this.#feeds)
      if (peers.upForMs(node) < 2 * roundMs) void feed.report()
    this.#openFeeds()
    for (const watcher of this.#watchers.keys()) watcher.onRound(null)
  }

  #detectCutOff(): void {
    const error = this.#watchers.size > 0 ? this.cutOffError() : null
    this.#cutOffRounds = error === null ? 0 : this.#cutOffRounds + 1
    if (error === null || this.#cutOffRounds < cutOffRoundsMax) return
    for (const watcher of this.#watchers.keys()) watcher.onCutOff(error)
  }

  /**
   * Renews the feeds, and gives the watchers their checkpoint. Its watermark is that of the previous round: those writes
   * were on all replicas before this round began, so their notices have arrived before the reports of this round.
   */
  async #runRound(): Promise<WatermarkVector> {
    if (this.#watchers.size === 0) return this.#watermark
    const { cluster, clock, deadlines } = this.#context
    const { ring } = cluster
    const startedMs = clock.now()
    this.#openFeeds()
    const all: FeedReport[] = []
    const asked = this.#feeds
      .values()
      .map((feed) => feed.report().then((report) => report && all.push(report)))
    await withTimeLimit(deadlines, roundPatienceMs, Promise.all(asked))
    const reports = all.filter(({ epoch }) => epoch === ring.epoch)
    const timeMs = Math.min(startedMs, ...reports.map((report) => report.expiredBeforeMs - 1))
    const checkpoint = { watermark: this.#watermark, timeMs }
    // The minimum over all partitions of the highest watermark that a replica has reported.
    const byNode = new Map(reports.map(({ feed, watermark }) => [feed.node, watermark]))
    const highestIn = (partition: number) =>
      ring
        .replicas(partition)
        .reduce(
          (highest, id) => joinWatermarks(highest, byNode.get(id) ?? noWatermark),
          noWatermark
        )
    this.#watermark = allPartitions(ring).map(highestIn).reduce(meetWatermarks)
    for (const [watcher, baseline] of this.#watchers) {
      const unbroken = reports.filter(({ feed }) => baseline.feeds.includes(feed))
      const isWhole = baseline.ring === ring && this.isQuorum(unbroken.map(({ feed }) => feed.node))
      watcher.onRound(isWhole && cluster.ring === ring ? checkpoint : null)
    }
    return this.#watermark
  }
}

function stopping(node: string): AnnealError {
  return notReady(`node ${node} is stopping; continue on another node`)
}
