import type { Clock, RandomSource, TimerHandle, Timers } from '../../core/ports.ts'
import { counterpart } from '../../ring/counterpart.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import { gossipIfDifferent } from './metadata-gossip.ts'
import { PauseDetector } from './pause-detector.ts'
import type { RemoteNode } from './remote-node.ts'
import type { NodeCondition, OnOutcome, Pong, Speed } from './requests.ts'
import type { Traffic } from './traffic.ts'

interface HeartbeatsOptions {
  readonly cluster: ClusterState
  readonly linked: ReadonlyMap<string, RemoteNode>
  readonly heartbeatMs: number
  readonly silenceMs: number
  readonly clock: Clock
  readonly timers: Timers
  readonly random: RandomSource
  readonly condition: () => NodeCondition
  readonly speed: () => Speed
  readonly onPong: (id: string, pong: Pong, askedMs: number) => void
  readonly traffic: Traffic
}

/** A link counts as in use for this many heartbeat intervals after a request or an alert. */
const inUseIntervals = 10
/** An idle link is pinged this often, which finds a fault that affects only this link. */
const idlePingMs = 30_000
/** The links outside the circle share one ping in this time, however many they are. */
const outerPingMs = 5000
/** The first nodes of two regions ping each other once in this many intervals, because that traffic costs money. */
const regionWatchIntervals = 3
/** A peer's connections are replaced after its pings have gone unanswered for this long. TCP would retry ever more slowly. */
const deadLinkMs = 12_000
/** A bulk connection is replaced after it has been silent for this long, while the peer has answered its pings. */
const deadBulkMs = 6000
/** A bulk connection without requests is probed this often while its link is in use. An idle node probes only that to its successor. */
const probeMs = { inUse: 5000, successor: 10_000 }
/** Alerts between two beats are gathered for this long, which bounds their rate. */
const alertDelayMs = 20

/**
 * Pings the linked peers and records the replies. A link is pinged at each beat while it is in use, and otherwise every
 * 30 s. Each node also watches its successor, and sends an alert if it notices any change. An alert puts the links of the
 * circle in use, so an idle cluster notices a silent node within seconds (docs/internals/membership.md#heartbeats-and-health).
 *
 * A peer outside the circle is pinged when it leaves a request unanswered, or when an alert names it
 * (docs/internals/membership.md#heartbeats-and-health).
 */
export class Heartbeats {
  readonly pauses = new PauseDetector()
  readonly #options: HeartbeatsOptions
  #timer: TimerHandle | null = null
  #alertTimer: TimerHandle | null = null
  /** The monotonic time of the latest beat. Each use of a link is dated with it. */
  #beatMs = 0
  #usedAtMs = -Infinity
  #regionUsedAtMs = -Infinity
  /** The watched peers that are responsive, and the outline of the node's condition. A change alerts all peers. */
  #outline = ''
  /** The outline, the table digest and the whole condition at the last beat. A change alerts the circle. */
  #view = ''
  /** The peers whose pong was late at the last beat. */
  #silent: string[] = []

  constructor(options: HeartbeatsOptions) {
    this.#options = options
  }

  run(afterBeat: () => void): void {
    const { linked, timers, clock, random, heartbeatMs } = this.#options
    const nowMs = clock.monotonic()
    const lateMs = this.pauses.beat(nowMs)
    if (lateMs > heartbeatMs / 10) {
      for (const { detector } of linked.values()) detector.discountPause(lateMs, nowMs)
    }
    this.#beat(nowMs)
    afterBeat()
    const delayMs = heartbeatMs * (0.9 + random.fraction() / 5)
    this.pauses.dueMs = nowMs + delayMs
    this.#timer = timers.set(() => this.run(afterBeat), delayMs)
  }

  /** Whether no link has been in use recently, and no client has sent a request. */
  get isIdle(): boolean {
    return !this.#isRecent(this.#usedAtMs)
  }

  /** Notes that this node is busy. If the work depends on recent heartbeats of a peer, its link is in use too. */
  use(remote: RemoteNode | null): void {
    this.#usedAtMs = this.#beatMs
    if (remote !== null) remote.usedAtMs = this.#beatMs
  }

  /** Reacts to the alert of a peer. That peer, and those that it finds silent, are pinged at the next beat. */
  alerted(sender: string, silent: readonly string[]): void {
    const { linked, cluster } = this.#options
    if (cluster.isInCircle(sender)) this.#useCircle()
    for (const id of [sender, ...silent]) {
      const remote = linked.get(id)
      if (remote !== undefined) remote.pingedAtMs = -Infinity
    }
  }

  /** Puts the links of the circle within the region in use, once for each beat. */
  useRegion(): void {
    if (this.#regionUsedAtMs === this.#beatMs) return
    this.#regionUsedAtMs = this.#beatMs
    this.#useCircle((id) => !this.#options.cluster.isFar(id))
    this.use(null)
  }

  ping(remote: RemoteNode, done?: OnOutcome, alert = false): void {
    const { cluster, condition, speed, silenceMs, clock, onPong } = this.#options
    const askedMs = clock.monotonic()
    const { epoch } = cluster.ring
    remote.pingedAtMs = askedMs
    remote.awaitsPongSinceMs ??= askedMs
    const silent = alert ? this.#silent : []
    const tableDigest = cluster.heartbeatDigest
    const body = {
      kind: 'ping',
      tableDigest,
      ...condition(),
      speed: speed(),
      alert,
      silent
    } as const
    remote.small.request(body, silenceMs, (outcome) => {
      done?.(outcome)
      if (outcome.kind !== 'pong') return
      remote.pong = outcome
      if (askedMs >= remote.pingReceivedMs) remote.speed = outcome.speed ?? null
      remote.pongEpoch = epoch
      remote.awaitsPongSinceMs = null
      remote.hints.answered(outcome.hints, askedMs)
      remote.clock.update(outcome.clockMs, askedMs, clock.monotonic())
      if (remote.small.peer !== null) onPong(remote.small.peer.nodeId, outcome, askedMs)
      gossipIfDifferent(cluster, remote, outcome.tableDigest)
    })
  }

  alertAll(): void {
    const { linked, timers } = this.#options
    this.#alertTimer ??= timers.set(() => {
      this.#alertTimer = null
      this.#useCircle()
      for (const remote of linked.values()) this.ping(remote, undefined, true)
    }, alertDelayMs)
  }

  stop(): void {
    this.#options.timers.clear(this.#alertTimer)
    this.#options.timers.clear(this.#timer)
  }

  #beat(nowMs: number): void {
    const { cluster, linked, heartbeatMs, condition, traffic } = this.#options
    const previousBeatMs = this.#beatMs
    this.#beatMs = nowMs
    // If the round trip exceeds a beat, every ping would otherwise cause an alert.
    const lateMs = (id: string) =>
      Math.max(0.9 * heartbeatMs, 2 * traffic.with(id).roundTrip.smoothedMs)
    const responsive = [...linked].flatMap(([id, { awaitsPongSinceMs }]) =>
      nowMs - (awaitsPongSinceMs ?? nowMs) < lateMs(id) ? [id] : []
    )
    this.#silent = [...new Set(linked.keys()).difference(new Set(responsive))]
    const { successor, otherRegions } = watchedPeers(cluster, responsive.sort())
    const watched = [responsive.filter(cluster.isInCircle), successor, otherRegions]
    const outline = JSON.stringify([watched, outlineOf(condition())])
    const view = JSON.stringify([outline, cluster.heartbeatDigest, condition()])
    const [alertsAll, alert] = [outline !== this.#outline, view !== this.#view]
    this.#outline = outline
    this.#view = view
    if (alert) this.#useCircle()
    for (const [id, remote] of linked) {
      if (this.#isDead(remote)) {
        for (const link of remote.links) link.reconnect('the peer has not answered its pings')
        continue
      }
      const isBulkSilent = this.#countBulkSilence(remote)
      // A request counts as a ping, so a peer that has not answered it is silent since then.
      const heardMs = remote.unansweredSinceMs ?? nowMs
      const isLate = remote.owesResponse(previousBeatMs) || nowMs - heardMs > heartbeatMs / 4
      const isInUse = alertsAll || isLate || this.#isRecent(remote.usedAtMs) || id === successor
      const idleMs = cluster.isInCircle(id) ? idlePingMs : outerPingMs * linked.size
      const everyMs = otherRegions.includes(id) ? regionWatchIntervals * heartbeatMs : idleMs
      // Beats are jittered, so the beat that is nearest to the due time sends the ping.
      const isDue = nowMs + heartbeatMs / 2 >= remote.pingedAtMs + everyMs
      if (isInUse || isDue || isBulkSilent) this.ping(remote, undefined, alert)
      // A peer that was not pinged does not count as silent.
      else remote.detector.heard(heardMs)
      if (!isBulkSilent)
        this.#probeBulk(remote, nowMs, id === successor ? probeMs.successor : Infinity)
    }
  }

  /** Counts a beat of silence. Beats are counted instead of time, because a pause of this process says nothing about the peer. */
  #isDead({ small, awaitsPongSinceMs }: RemoteNode): boolean {
    const { heartbeatMs, silenceMs } = this.#options
    if (awaitsPongSinceMs !== null) small.silentBeats++
    return small.silentBeats * heartbeatMs >= Math.max(deadLinkMs, silenceMs)
  }

  /** Returns whether the bulk connection has left its probe unanswered, and replaces it if that lasts. */
  #countBulkSilence({ bulk, awaitsPongSinceMs }: RemoteNode): boolean {
    const { heartbeatMs, silenceMs } = this.#options
    if (!bulk.probe?.isUnanswered) {
      bulk.silentBeats = 0
      return false
    }
    // If the peer does not answer its pings either, the fault is not in this connection.
    if (awaitsPongSinceMs === null) bulk.silentBeats++
    // A firewall forgets many connections at once, so the others are probed too.
    if (bulk.silentBeats === 1) this.#useCircle()
    if (bulk.silentBeats * heartbeatMs >= Math.max(deadBulkMs, silenceMs))
      bulk.redial('the connection has not answered its probe')
    return true
  }

  #probeBulk(remote: RemoteNode, nowMs: number, idleMs: number): void {
    const isDue =
      nowMs - remote.probedAtMs > (this.#isRecent(remote.usedAtMs) ? probeMs.inUse : idleMs)
    if (!isDue && remote.bulk.inFlight === 0) return
    remote.probedAtMs = nowMs
    remote.bulk.probe?.send()
  }

  #useCircle(isWanted = (_id: string) => true): void {
    const { linked, cluster } = this.#options
    for (const [id, remote] of linked) if (cluster.isInCircle(id) && isWanted(id)) this.use(remote)
  }

  #isRecent(usedAtMs: number): boolean {
    return this.#beatMs - usedAtMs <= inUseIntervals * this.#options.heartbeatMs
  }
}

/** The part of a node's condition that decides where any peer sends requests. It omits the counts, which change at every beat. */
function outlineOf({ acceptsWrites, fullDisk, behind, stopping, hints, lacking }: NodeCondition) {
  const full = hints.filter(({ isFull }) => isFull).map(({ target }) => target)
  return [
    acceptsWrites,
    fullDisk?.acceptsDeletes,
    behind,
    stopping,
    hints.length > 0,
    full,
    lacking
  ]
}

/** This node's successor in its region. The first node of a region also watches the first node of each other region. */
function watchedPeers(cluster: ClusterState, sortedIds: readonly string[]) {
  const { id: selfId = '', region = '' } = cluster.self ?? {}
  const byRegion = Map.groupBy(sortedIds, cluster.regionOf)
  const near = byRegion.get(region) ?? []
  byRegion.delete(region)
  // Only responsive peers are listed.
  const firstOf = (ids: readonly string[]) => counterpart(ids, 0, () => true)
  const isFirst = firstOf([selfId, ...near]) === selfId
  return {
    successor: near.find((id) => id > selfId) ?? near[0],
    otherRegions: isFirst ? [...byRegion.values()].map(firstOf) : []
  }
}
