import { lowerMedian } from '../../core/order.ts'
import type { Clock, Log, TimerHandle, Timers } from '../../core/ports.ts'
import { deadlinesOf, tooLate, withTimeLimit } from '../../core/waiting.ts'
import type { WriteKind } from '../../storage/versions/write-kind.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import type { Peers } from '../peers/peers.ts'
import type { RemoteNode } from '../peers/remote-node.ts'
import type { Speed } from '../peers/requests.ts'
import { type ComparedPeer, type DiskDurations, SelfDiagnosis } from './self-diagnosis.ts'
import { describeSlowness, type OwnSymptom, type Slowness, slownessIn } from './slowness.ts'

/**
 * The states of a node, from the best choice for a request to the worst.
 *
 * - `warming`: it has restarted and votes, but it still compiles its code and compares its trees. It is awaited, but not chosen.
 * - `full`: its disk has no room for values.
 * - `starting`: it has restarted, and catches up before it votes. It also compiles its code, and so answers slowly.
 * - `stopping`: it drains, and may close its links before it has answered.
 * - `slow`: it has said so itself, or has answered far later than the other replicas. See `Slowness`.
 * - `silent`: it has not answered a ping, and has sent nothing else. It is probably frozen or cut off.
 * - `down`: it cannot be dialed, or it has been silent for several heartbeats.
 */
const states = [
  'healthy',
  'warming',
  'full',
  'starting',
  'stopping',
  'slow',
  'silent',
  'down'
] as const

export type HealthState = (typeof states)[number]

/** The result of `Health.whileWithinReach` if the node has become slow, silent or down first. */
export const outOfReach = Symbol('out of reach')

interface HealthParts {
  readonly selfId: string
  readonly cluster: Pick<ClusterState, 'others' | 'isFar' | 'isInCircle'>
  readonly peers: Pick<
    Peers,
    'ifUp' | 'ping' | 'alertAll' | 'noteClient' | 'isIdle' | 'polls' | 'roundTripTo'
  >
  /** The clock of this machine. */
  readonly clock: Clock
  readonly timers: Timers
  readonly log: Log
  readonly disk: DiskDurations
  /** Whether this node's disk takes writes of this kind now. */
  readonly accepts: (kind: WriteKind) => boolean
  /** Writes and syncs a few bytes. Never rejects. */
  readonly probeDisk: () => Promise<void>
}

interface Start {
  /** Whether the node has stopped `starting`. It must be true no later than for `/readyz`. */
  readonly isReady: () => boolean
  /** Whether the node has been a member before. Only then is it `warming`, because only then does it take work over from others. */
  readonly isRestart: boolean
}

/** How far this node is with its start. `untilMs` is a monotonic time. */
type Phase =
  | ({ readonly name: 'starting' } & Start)
  | { readonly name: 'warming'; readonly untilMs: number }
  | { readonly name: 'warm' }

/** A slowness, and the monotonic time of its latest evidence. */
interface Finding {
  readonly slowness: Slowness
  readonly atMs: number
}

/** A link whose round trips stand out, with the monotonic times of its first and its latest evidence. */
interface LinkFinding {
  readonly ms: number
  readonly sinceMs: number
  readonly atMs: number
}

/** The node checks this often while it is busy or in doubt, and otherwise with the idle polls. */
const checkMs = 100
const idleCheckMs = 1000
/** A peer is silent once it has left a ping unanswered for this long, beside two round trips. */
const silentAfterMs = 400
/** A request of a client may still be waiting for this long after it was sent. */
const awaitedForMs = 2000
/** A node stays passed over for this long after its slowness or its restart, so that one that flaps gets no partitions back. */
const forgiveAfterMs = 10_000
/** A process that has just started compiles its code and loads its trees, so its stalls are no symptom. */
const warmUpMs = 8000
/** A slow node gets little work, so it probes its disk and its links this often. */
const probeMs = 1000
/** A disk that has completed no sync for this long is probed when the node is asked about its health. */
const idleDiskMs = 5000
/** Only pings show lost packets, so a near peer that serves clients is pinged this often. The default heartbeat is a little faster. */
const usedLinkPingMs = 1200
/** A link is slow once its evidence spans this time. A single pause of the peer delays several pings too. */
const slowLinkAfterMs = 2000

/**
 * The one judgement of whether a node is fit for a request. It covers this node and its peers. It decides who is asked, and for
 * whom a request waits. A quorum that needs a slow node still waits for it. See docs/internals/health.md#health.
 */
export class Health {
  readonly #parts: HealthParts
  readonly #diagnosis: SelfDiagnosis
  #own: Finding | null = null
  /** The symptom that this node may have, while it is not slow yet. */
  #suspicion: { readonly symptom: OwnSymptom; readonly sinceMs: number } | null = null
  /** The peers that have answered far later than the others. */
  readonly #late = new Map<string, Finding>()
  readonly #links = new Map<string, LinkFinding>()
  readonly #silent = new Set<string>()
  #slow: ReadonlySet<string> = new Set()
  /** The nodes that lacked writes at the last check, by the evidence of this node or of a peer. */
  readonly #lacking = new Set<string>()
  #lackingOwnWrites: () => readonly string[] = () => []
  /** By peer: the functions that end a `whileWithinReach`. */
  readonly #waiters = new Map<string, Set<() => void>>()
  #phase: Phase = { name: 'starting', isReady: () => false, isRestart: false }
  #isStopping = false
  #startedMs = 0
  #timer: TimerHandle | null = null
  /** When the next check should run. Null while the node is idle, because the idle polls have no exact time. */
  #dueMs: number | null = null
  /** When the last long delay of the event loop ended. The silence of a peer before that time proves nothing. */
  #listeningSinceMs = 0
  /** When the disk may be probed again. It is infinite while a probe is running. */
  #probeDiskAtMs = 0
  /** Resolves when the latest probe has ended. */
  #probe = Promise.resolve()

  constructor(parts: HealthParts) {
    this.#parts = parts
    this.#diagnosis = new SelfDiagnosis(parts.disk)
  }

  /** Begins the checks. `lackingOwnWrites` lists the peers that have missed writes of this node, with or without hints. */
  start(start: Start, lackingOwnWrites: () => readonly string[]): void {
    this.#lackingOwnWrites = lackingOwnWrites
    this.#phase = { name: 'starting', ...start }
    this.#startedMs = this.#parts.clock.monotonic()
    this.#check()
  }

  /** Makes this node `stopping`. */
  noteStopping(): void {
    this.#isStopping = true
  }

  stop(): void {
    this.#parts.peers.polls.clear(this.#timer)
  }

  /** The nodes that were slow at the last check. It is the same set for as long as it has the same nodes. */
  get slowNodes(): ReadonlySet<string> {
    return this.#slow
  }

  /** The links of this node that are slow or lose packets, although neither end is slow. Requests still use them. */
  get slowLinks(): { peer: string; ms: number }[] {
    return [...this.#links].flatMap(([peer, { ms, sinceMs, atMs }]) =>
      atMs - sinceMs >= slowLinkAfterMs ? { peer, ms } : []
    )
  }

  stateOf(id: string): HealthState {
    const { selfId, peers } = this.#parts
    const isSelf = id === selfId
    const remote = peers.ifUp(id)
    if (!isSelf && remote === undefined) return 'down'
    if (this.#silent.has(id)) return 'silent'
    if (this.slownessOf(id) !== null) return 'slow'
    if (isSelf ? this.#isStopping : remote?.pong?.stopping) return 'stopping'
    const phase = isSelf ? this.#phase.name : phaseIn(remote?.speed ?? null)
    if (phase === 'starting') return 'starting'
    if (!this.accepts(id, 'value')) return 'full'
    return phase === 'warming' ? 'warming' : 'healthy'
  }

  /** Orders nodes by their state. A healthy node has the rank 0, and a worse one a higher rank. */
  rankOf(id: string): number {
    return states.indexOf(this.stateOf(id))
  }

  /** Whether a request should wait for the node although it has its quorum: the node is not slow, silent or down. */
  readonly isWithinReach = (id: string): boolean => this.rankOf(id) < states.indexOf('slow')

  /**
   * Whether the node has just started or is known to lack writes. It is then busy and stale, so reads and forwarded requests
   * prefer its neighbours. This is no state, because one late write must not move the proposers of consistent keys.
   */
  isCatchingUp(id: string): boolean {
    const state = this.stateOf(id)
    return state === 'starting' || state === 'warming' || this.#lacking.has(id)
  }

  /** Whether the node is slow because its disk does not complete an operation for seconds. */
  readonly hangs = (id: string): boolean => this.slownessOf(id)?.hangs === true

  /** Whether the node is up and its disk does not hang. Repair and membership changes treat any other node as down. */
  readonly isOperational = (id: string): boolean => this.stateOf(id) !== 'down' && !this.hangs(id)

  /** Whether the node is up, and its disk takes writes of this kind. */
  readonly accepts = (id: string, kind: WriteKind): boolean => {
    const { selfId, peers, accepts } = this.#parts
    if (id === selfId) return accepts(kind)
    const remote = peers.ifUp(id)
    if (remote === undefined) return false
    if (remote.pong === null || remote.pong.acceptsWrites) return true
    // A replica that has no room for a move still acknowledges the versions that it holds.
    return kind !== 'value' && remote.pong.fullDisk?.acceptsDeletes === true
  }

  /** Why the node is slow. Null if it is not, or if it is down. */
  slownessOf(id: string): Slowness | null {
    const { selfId, peers } = this.#parts
    if (id === selfId) return this.#own?.slowness ?? null
    const remote = peers.ifUp(id)
    if (remote === undefined) return null
    const announced = remote.speed === null ? null : slownessIn(remote.speed)
    return announced ?? this.#late.get(id)?.slowness ?? null
  }

  /** The figures of this node and its judgement of itself, for its heartbeats. */
  get speed(): Speed {
    const nowMs = this.#parts.clock.monotonic()
    const peers = this.#comparedPeers()
    const slowness = this.#own?.slowness
    return {
      syncMs: wholeMs(this.#diagnosis.worstMs('sync', peers, nowMs)),
      readMs: wholeMs(this.#diagnosis.worstMs('read', peers, nowMs)),
      linkMs: wholeMs(this.#diagnosis.worstMs('link', peers, nowMs)),
      pausesMs: wholeMs(this.#diagnosis.worstMs('pauses', peers, nowMs)),
      symptom: slowness?.symptom ?? '',
      symptomMs: wholeMs(slowness?.ms ?? 0),
      hangs: slowness?.hangs ?? false,
      suspicion: this.#suspicion?.symptom ?? '',
      starting: this.#phase.name === 'starting',
      warming: this.#phase.name === 'warming'
    }
  }

  /**
   * Waits for the answer of a peer, or resolves with `outOfReach` if the peer is out of reach at a check. The check then calls
   * `mayGiveUp`, by which a caller keeps waiting if it has no better node to turn to. `answer` must not reject.
   */
  whileWithinReach<T>(
    peer: string,
    answer: Promise<T>,
    mayGiveUp: () => boolean = () => true
  ): Promise<T | typeof outOfReach> {
    const waiters = this.#waiters.getOrInsertComputed(peer, () => new Set())
    return new Promise((resolve) => {
      const end = (result: T | typeof outOfReach) => {
        waiters.delete(giveUp)
        resolve(result)
      }
      const giveUp = () => {
        if (mayGiveUp()) end(outOfReach)
      }
      waiters.add(giveUp)
      void answer.then(end)
    })
  }

  /** How long this process has been stalled since a recent monotonic time. It includes a stall that no check has seen yet. */
  stalledMsSince(sinceMs: number): number {
    const overdueMs = this.#parts.clock.monotonic() - (this.#dueMs ?? Infinity)
    return this.#diagnosis.stalledMsSince(sinceMs) + (overdueMs > checkMs ? overdueMs : 0)
  }

  /**
   * Probes a disk that has been idle, because only a write shows that it hangs. Resolves within a second, and the node is slow if
   * the probe has not ended by then. Never rejects.
   */
  async checkIdleDisk(): Promise<void> {
    const { clock, disk, accepts, peers } = this.#parts
    const isIdle = clock.monotonic() - disk.syncs.lastEndedMs >= idleDiskMs
    // A full disk may hold the probe back, and is reported anyway.
    if (!isIdle || this.#own !== null || !accepts('value')) return
    this.#probeDisk()
    const outcome = await withTimeLimit(deadlinesOf(this.#parts.timers), probeMs, this.#probe)
    if (outcome !== tooLate || this.#own !== null) return
    this.#own = {
      slowness: { symptom: 'sync', ms: probeMs, hangs: false },
      atMs: clock.monotonic()
    }
    this.#reportChanges()
    peers.alertAll()
  }

  /** Measures what a peer suspects of itself. This node may have the same trouble, and may not have noticed it yet. */
  notePing(speed: Speed | undefined): void {
    if (speed?.suspicion === 'sync') this.#probeDisk()
    if (speed?.suspicion === 'link')
      this.#pingAll(this.#comparedPeers(), this.#parts.clock.monotonic() - 2 * checkMs)
  }

  /** Notes the answer to a ping that was sent at `askedMs` of the monotonic clock. */
  notePong(peer: string, askedMs: number): void {
    const { cluster, clock } = this.#parts
    const nowMs = clock.monotonic()
    this.#silent.delete(peer)
    this.#diagnosis.addRoundTrip(peer, cluster.isFar(peer) ? 'far' : 'near', nowMs - askedMs, nowMs)
  }

  /** Notes that a peer has left a request unanswered for `ms`, although the other replicas have answered it promptly. */
  noteLate(peer: string, ms: number): void {
    const slowness = { symptom: 'answers', ms, hangs: false } as const
    this.#late.set(peer, { slowness, atMs: this.#parts.clock.monotonic() })
  }

  #check(): void {
    const { peers, clock } = this.#parts
    const nowMs = clock.monotonic()
    const delayMs = Math.max(0, nowMs - (this.#dueMs ?? nowMs))
    this.#diagnosis.addDelay(delayMs, nowMs)
    if (this.#dueMs === null || delayMs > checkMs) this.#listeningSinceMs = nowMs
    const compared = this.#comparedPeers()
    this.#followStart(nowMs)
    this.#judgeSelf(compared, nowMs)
    this.#judgePeers(compared, nowMs)
    this.#findLacking()
    const isInDoubt = this.#judgeLinks(compared, nowMs) || this.#suspicion !== null
    this.#reportChanges()
    const isBusy = this.#phase.name === 'starting' || isInDoubt || !peers.isIdle
    this.#dueMs = isBusy ? nowMs + checkMs : null
    this.#timer = peers.polls.set(() => this.#check(), isBusy ? checkMs : idleCheckMs)
  }

  /** Ends the states `starting` and `warming` when they are over. */
  #followStart(nowMs: number): void {
    const next = phaseAfter(this.#phase, nowMs)
    if (next === this.#phase) return
    this.#phase = next
    this.#parts.peers.alertAll()
  }

  #judgeSelf(compared: readonly ComparedPeer[], nowMs: number): void {
    const { selfId, peers } = this.#parts
    const before = this.#own?.slowness.symptom
    const hasHung = this.hangs(selfId)
    const slowness = this.#diagnosis.diagnose(compared, nowMs)
    if (slowness !== null && this.#mayConclude(slowness, nowMs))
      this.#own = { slowness, atMs: nowMs }
    else if (this.#own !== null && nowMs - this.#own.atMs >= forgiveAfterMs) this.#own = null
    if (this.#own !== null && hasHung && this.#own.slowness.symptom === before) {
      const hangs = this.#diagnosis.stillHangs(before, nowMs)
      this.#own = { ...this.#own, slowness: { ...this.#own.slowness, hangs } }
    }
    const symptom = this.#own?.slowness.symptom
    if (symptom !== before || this.hangs(selfId) !== hasHung) peers.alertAll()
    // A slow node gets little work, and its evidence must not end for that reason.
    if (symptom !== undefined) peers.noteClient()
    if (symptom === 'sync') this.#probeDisk()

    const suspected = symptom === undefined ? this.#diagnosis.suspicion(compared, nowMs) : undefined
    if (suspected !== this.#suspicion?.symptom)
      this.#suspicion = suspected === undefined ? null : { symptom: suspected, sinceMs: nowMs }
    if (suspected !== undefined) this.#pingAll(compared, nowMs)
    else if (this.#diagnosis.hasSlowLink(compared, nowMs))
      this.#pingAll(compared, nowMs - 2 * probeMs)
  }

  /** Whether a diagnosis is mature. A node that is slow already only renews it. */
  #mayConclude({ symptom, ms }: Slowness, nowMs: number): boolean {
    if (symptom === 'pauses') return nowMs - this.#startedMs >= warmUpMs
    if (symptom !== 'link' || this.#own !== null) return true
    // If all links have become slow, the peers need two round trips to hear of the suspicion, to measure theirs, and to report.
    return nowMs - (this.#suspicion?.sinceMs ?? nowMs) >= 2 * ms + checkMs
  }

  /** Writes to the disk, unless it has been probed a moment ago. */
  #probeDisk(): void {
    const { clock, probeDisk } = this.#parts
    if (clock.monotonic() < this.#probeDiskAtMs) return
    this.#probeDiskAtMs = Infinity
    this.#probe = probeDisk().then(() => {
      this.#probeDiskAtMs = clock.monotonic() + probeMs
    })
  }

  /** Finds the links whose round trips stand out. Returns whether one is in doubt, and pings those at each check. */
  #judgeLinks(compared: readonly ComparedPeer[], nowMs: number): boolean {
    const { selfId, cluster, peers } = this.#parts
    const isSelfSlow = this.slownessOf(selfId) !== null
    for (const { id } of cluster.others) {
      const speed = peers.ifUp(id)?.speed ?? null
      // A node that is slow, or that is loading its trees, explains its round trips.
      if (speed === null || isSelfSlow || speed.starting || slownessIn(speed) !== null) {
        this.#links.delete(id)
        continue
      }
      const ms = this.#diagnosis.diagnoseLink({ id, speed }, compared, nowMs)
      if (ms !== null)
        this.#links.set(id, { ms, sinceMs: this.#links.get(id)?.sinceMs ?? nowMs, atMs: nowMs })
    }
    for (const [id, { atMs }] of this.#links)
      if (nowMs - atMs >= forgiveAfterMs) this.#links.delete(id)
    // The traffic between regions costs money.
    const used = compared.filter(({ id }) => {
      const askedMs = peers.ifUp(id)?.askedForClientMs ?? -Infinity
      return !cluster.isFar(id) && nowMs - askedMs <= awaitedForMs
    })
    this.#pingAll(used, nowMs - usedLinkPingMs)
    const doubtful = this.#diagnosis
      .doubtfulLinks(compared, nowMs)
      .filter(({ id }) => !cluster.isFar(id))
    this.#pingAll(doubtful, nowMs)
    return doubtful.length > 0
  }

  /** Pings the peers that have not been pinged since that time. */
  #pingAll(compared: readonly ComparedPeer[], sinceMs: number): void {
    const { peers } = this.#parts
    for (const { id } of compared) {
      const remote = peers.ifUp(id)
      if (remote !== undefined && remote.pingedAtMs < sinceMs) peers.ping(id)
    }
  }

  /** Pings each peer that keeps a client waiting and sends nothing, and finds the peers that do not answer that either. */
  #judgePeers(compared: readonly ComparedPeer[], nowMs: number): void {
    const { cluster, peers } = this.#parts
    // The round trip of a near peer may be the very thing that is slow.
    const nearMs = lowerMedian(compared.map(({ id }) => peers.roundTripTo(id).smoothedMs)) ?? 0
    for (const { id } of cluster.others) {
      const remote = peers.ifUp(id)
      const roundTripMs = cluster.isFar(id) ? peers.roundTripTo(id).smoothedMs : nearMs
      if (remote === undefined || remote.awaitsPongSinceMs === null) {
        this.#silent.delete(id)
        if (remote !== undefined && keepsClientWaiting(remote, roundTripMs, nowMs)) peers.ping(id)
        continue
      }
      const quietSinceMs = Math.max(
        remote.awaitsPongSinceMs,
        remote.quietSinceMs,
        this.#listeningSinceMs
      )
      if (nowMs - quietSinceMs >= silentAfterMs + 2 * roundTripMs) this.#silent.add(id)
    }
    for (const [id, { atMs }] of this.#late)
      if (nowMs - atMs >= forgiveAfterMs) this.#late.delete(id)
    for (const [id, waiters] of this.#waiters)
      if (!this.isWithinReach(id)) for (const giveUp of waiters) giveUp()
  }

  /** Collects the nodes that lack writes, so that a request need not search the heartbeats. */
  #findLacking(): void {
    const { cluster, peers } = this.#parts
    const lacking = this.#lacking
    lacking.clear()
    for (const id of this.#lackingOwnWrites()) lacking.add(id)
    for (const { id } of cluster.others) {
      const pong = peers.ifUp(id)?.pong ?? null
      if (pong === null) continue
      if (pong.behind) lacking.add(id)
      for (const { target } of pong.hints) lacking.add(target)
      for (const other of pong.lacking) lacking.add(other)
    }
  }

  /** Logs the nodes that have become slow or have recovered. */
  #reportChanges(): void {
    const { selfId, cluster, peers, log } = this.#parts
    const slow = new Set<string>()
    for (const id of [selfId, ...cluster.others.map((member) => member.id)]) {
      const slowness = this.slownessOf(id)
      if (slowness !== null) slow.add(id)
      if (this.#slow.has(id) === (slowness !== null)) continue
      if (slowness !== null) {
        const { symptom, ms } = slowness
        log.warn({ slowNode: id, symptom, ms }, `${id} is slow: ${describeSlowness(slowness)}`)
      } else if (id === selfId || peers.ifUp(id) !== undefined) {
        log.info({ slowNode: id }, `${id} is no longer slow`)
      }
    }
    if (slow.symmetricDifference(this.#slow).size > 0) this.#slow = slow
  }

  /** The peers of the circle that are up. Those of other regions count only if this region has too few for a comparison. */
  #comparedPeers(): ComparedPeer[] {
    const { cluster, peers } = this.#parts
    const all = cluster.others.flatMap(({ id }) => {
      const speed = cluster.isInCircle(id) ? (peers.ifUp(id)?.speed ?? null) : null
      return speed === null ? [] : { id, speed }
    })
    const near = all.filter(({ id }) => !cluster.isFar(id))
    return near.length >= 2 ? near : all
  }
}

/** Returns the next phase if this one is over, and otherwise the same one. */
function phaseAfter(phase: Phase, nowMs: number): Phase {
  if (phase.name === 'starting' && phase.isReady())
    return phase.isRestart ? { name: 'warming', untilMs: nowMs + forgiveAfterMs } : { name: 'warm' }
  return phase.name === 'warming' && nowMs >= phase.untilMs ? { name: 'warm' } : phase
}

/** Returns the phase that a peer has announced. A peer that has announced nothing yet counts as starting. */
function phaseIn(speed: Speed | null): Phase['name'] {
  if (speed === null || speed.starting) return 'starting'
  return speed.warming ? 'warming' : 'warm'
}

/** Whether a request of a client may be waiting for the peer, and the peer has sent nothing for a whole check. */
function keepsClientWaiting(remote: RemoteNode, roundTripMs: number, nowMs: number): boolean {
  const isAwaited = remote.hasRequests && nowMs - remote.askedForClientMs <= awaitedForMs
  return isAwaited && nowMs - remote.quietSinceMs >= checkMs + roundTripMs
}

/** Fits a duration into a field of `Speed`. */
function wholeMs(ms: number): number {
  return Math.min(Math.max(0, Math.round(ms)), 2 ** 32 - 1)
}
