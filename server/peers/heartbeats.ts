import type { Clock, RandomSource, TimerHandle, Timers } from '../../core/ports.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { NodeCondition } from './codec/frames.ts'
import { digestsFor, gossipIfDifferent } from './metadata-gossip.ts'
import { PauseDetector } from './pause-detector.ts'
import type { Outcome } from './peer-link.ts'
import type { RemoteNode } from './remote-node.ts'

interface HeartbeatsOptions {
  readonly cluster: ClusterState
  readonly linked: ReadonlyMap<string, RemoteNode>
  readonly heartbeatMs: number
  readonly silenceMs: number
  readonly clock: Clock
  readonly timers: Timers
  readonly random: RandomSource
  readonly condition: () => NodeCondition
  readonly roundTripMsTo: (id: string) => number
}

/** A link rests after this many beats without a request or an alert. */
const awakeBeats = 10
/** A resting link is pinged this often, which finds a fault that affects only this link. */
const restingBeats = 120
/** A request that is still unanswered at its second beat has waited for at least one interval. */
const responseBeats = 2
/** At rest, two regions ping each other this often. */
const farBeats = 3

/**
 * Pings the linked peers at a jittered interval and records the replies. At rest, a node pings only its successor, so
 * the cost does not grow with the cluster. A node that notices any change sends an alert, which wakes all links
 * (docs/decisions/0032-quiet-at-rest.md).
 */
export class Heartbeats {
  readonly pauses = new PauseDetector()
  readonly #options: HeartbeatsOptions
  #timer: TimerHandle | null = null
  #beats = 0
  /** The beats up to which links are awake. */
  readonly #awakeUntil = { all: 0, near: 0, any: 0 }
  /** What this node knew at the last beat. */
  #view = ''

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

  /** Whether no link has carried a request recently, and there was no client request and no alert. */
  get isAtRest(): boolean {
    return this.#beats > this.#awakeUntil.any
  }

  /** Wakes one link, the links within the region, or all. */
  wake(links: RemoteNode | 'near' | 'all'): void {
    const untilBeat = this.#beats + awakeBeats
    this.#awakeUntil.any = untilBeat
    if (typeof links === 'string') this.#awakeUntil[links] = untilBeat
    else links.awakeUntilBeat = untilBeat
  }

  /**
   * Notes a request that does not wake its link. The response shows that the peer is alive, so the peer is pinged only if
   * it stays silent.
   */
  expectResponse(remote: RemoteNode): void {
    this.#awakeUntil.any = this.#beats + awakeBeats
    remote.askedAtBeat ??= this.#beats
  }

  ping(remote: RemoteNode, done?: (outcome: Outcome) => void, alert = false): void {
    const { cluster, condition, silenceMs, clock } = this.#options
    const digests = digestsFor(cluster)
    const askedMs = clock.monotonic()
    remote.pingedAtBeat = this.#beats
    remote.awaitsPongSinceMs ??= askedMs
    const body = { kind: 'ping', ...digests, ...condition(), alert } as const
    remote.small.request(body, silenceMs, (outcome) => {
      done?.(outcome)
      if (outcome.kind !== 'pong') return
      remote.pong = outcome
      remote.awaitsPongSinceMs = null
      remote.hints.answered(outcome.hints, askedMs)
      remote.clock.update(outcome.clockMs, askedMs, clock.monotonic())
      gossipIfDifferent(cluster, remote, outcome)
    })
  }

  stop(): void {
    if (this.#timer !== null) this.#options.timers.clear(this.#timer)
  }

  #beat(nowMs: number): void {
    const { cluster, linked, heartbeatMs, condition, roundTripMsTo } = this.#options
    const beat = ++this.#beats
    // If the round trip exceeds a beat, every ping would otherwise cause an alert.
    const lateMs = (id: string) => Math.max(0.9 * heartbeatMs, 2 * roundTripMsTo(id))
    const responsive = [...linked].flatMap(([id, { awaitsPongSinceMs }]) =>
      nowMs - (awaitsPongSinceMs ?? nowMs) < lateMs(id) ? [id] : []
    )
    const digests = digestsFor(cluster)
    const view = JSON.stringify([responsive.sort(), digests, cluster.tokens.digest, condition()])
    const alert = view !== this.#view
    this.#view = view
    if (alert) this.wake('all')
    const watched = watchedAtRest(cluster, responsive, beat % farBeats === 0)
    for (const [id, remote] of linked) {
      const nearUntil = cluster.isFar(id) ? 0 : this.#awakeUntil.near
      const rests =
        beat > Math.max(this.#awakeUntil.all, nearUntil, remote.awakeUntilBeat) &&
        beat < remote.pingedAtBeat + restingBeats &&
        beat < (remote.askedAtBeat ?? beat) + responseBeats &&
        remote.awaitsPongSinceMs === null &&
        !watched.includes(id)
      // A peer that is not asked is not silent.
      if (rests) remote.detector.heard(nowMs)
      else this.ping(remote, undefined, alert)
    }
  }
}

/** This node's successor in its region. The first node of a region also watches the first of each other region. */
function watchedAtRest(cluster: ClusterState, sortedIds: readonly string[], withFar: boolean) {
  const { id: selfId = '', region = '' } = cluster.self ?? {}
  const byRegion = Map.groupBy(sortedIds, cluster.regionOf)
  const near = byRegion.get(region) ?? []
  byRegion.delete(region)
  const isFirst = near.every((id) => id > selfId)
  const far = withFar && isFirst ? [...byRegion.values()].map(([first]) => first) : []
  return [near.find((id) => id > selfId) ?? near[0], ...far]
}
