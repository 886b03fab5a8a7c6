import { AnnealError } from '../../core/errors.ts'
import { findById } from '../../core/lists.ts'
import type { Log, TimerHandle, Timers } from '../../core/ports.ts'
import type { Ring } from '../../ring/ring.ts'
import type { IncomingSessions, ResponderOptions } from '../anti-entropy/responder.ts'
import { describeHang } from '../anti-entropy/session-limits.ts'
import {
  nothingShipped,
  type PartitionOutcome,
  type SessionCounters
} from '../anti-entropy/session-outcome.ts'
import {
  type MembershipCatchUpOptions,
  MembershipCatchUps
} from '../membership/membership-catch-ups.ts'
import type { Pace } from '../pacing/rate-control.ts'
import { CatchUpDriver, type CatchUpDriverOptions, type CatchUpGoals } from './catch-up-driver.ts'
import { Ledger, type MetaStore, type PriorityReason } from './ledger.ts'
import {
  type EndedSession,
  OutgoingSessions,
  type OutgoingSessionsOptions
} from './outgoing-sessions.ts'
import { RecentSessions } from './recent-sessions.ts'
import { RepairRuns, type RunPorts } from './repair-runs.ts'
import { RoundPlanner, type RoundPlannerOptions } from './round-planner.ts'
import {
  type AwaitedHints,
  type BackgroundSession,
  type RepairPeer,
  Scheduler
} from './scheduler.ts'
import { type QueueEntry, startDueSessions } from './session-queue.ts'
import { SessionTotals } from './session-totals.ts'

/** Builds both sides of a session. */
export interface SessionFactory {
  readonly startSession: OutgoingSessionsOptions['startSession']
  readonly createResponder: (onOpen: ResponderOptions['onOpen']) => IncomingSessions
}

/** The partitions that this node shares with each other member in one ring epoch. */
interface SharedPartitions {
  readonly epoch: string
  readonly byPeer: ReadonlyMap<string, readonly number[]>
}

interface RepairServiceOptions
  extends CatchUpDriverOptions,
    MembershipCatchUpOptions,
    RunPorts,
    RoundPlannerOptions,
    Omit<OutgoingSessionsOptions, 'ring'>,
    SessionFactory {
  /** The setting `repair.enabled`. It turns off only background repair. */
  readonly enabled: boolean
  /** The longest time before a change of the ring, the peers or the pace is noticed. */
  readonly pollMs: number
  readonly timers: Timers
  readonly log: Log
  /** See `RepairPeer.incompatibility`. */
  readonly incompatibility: (peer: string) => string | null
  /** See `RepairPeer.fullDisks`. */
  readonly fullDisks: (peer: string) => string | null
  /** Whether the peer is in another region. */
  readonly isFar: (peer: string) => boolean
  readonly hintsBetween: (peer: string) => AwaitedHints
  readonly pace: () => Pace
  /** The catch-ups of consistent buckets. Like those of a membership change, they ignore a pause. */
  readonly ballotCatchUps: CatchUpGoals
  /** Whether this node or the peer must catch up before it votes on consistent keys. */
  readonly awaitsVotes: (peer: string) => boolean
  readonly store: MetaStore
  /** `unlessFull` waits for a write, but rejects with `disk_full` if the disk fills up first. */
  readonly disk: { unlessFull(written: Promise<void>): Promise<void> }
}

/** The row that keeps an operator's pause of background repair across restarts. It holds one of `pauseCodes`. */
const pausedRow = 'repair-paused'
const pauseCodes = { running: 0, paused: 1 } as const
/** The shortest time between two steps, unless an event wakes the service. */
const stepMsMin = 20
/** A paused session keeps its partitions locked against other peers, so it is cancelled after this time. */
const pausedSessionMsMax = 10_000
/** After a peer has come up, background repair leaves the partitions to the catch-ups for votes for at most this long. */
const votesFirstMsMax = 10_000
/** The outcome of a partition in a session of the peer. It has no counts, because the responder keeps none by partition. */
const equal: PartitionOutcome = { verdict: 'equal', reason: '', ...nothingShipped }

/**
 * Drives a node's anti-entropy. Membership changes, repair runs and the scheduler of background repair each ask for
 * sessions. In every step, the service puts their requests into one queue and starts the sessions that are due.
 */
export class RepairService {
  readonly ledger: Ledger
  readonly outgoing: OutgoingSessions
  readonly incoming: IncomingSessions
  readonly totals: SessionTotals
  readonly recent = new RecentSessions()
  readonly runs: RepairRuns
  readonly membershipCatchUps: MembershipCatchUps
  readonly #catchUps: CatchUpDriver
  /** The catch-ups for votes have slots of their own, so that they never wait for a fill of many hours. */
  readonly #outgoingForVotes: OutgoingSessions
  readonly #voteCatchUps: CatchUpDriver
  readonly #options: RepairServiceOptions
  readonly #scheduler: Scheduler
  readonly #planner: RoundPlanner
  readonly #waitReasons = new Map<string, string>()
  #shared: SharedPartitions | null = null
  /** The ring at the last step. */
  #ring: Ring
  /** Null before `start` and after `stop`. */
  #timer: TimerHandle | null = null
  #isPaused: boolean
  #lastUnpausedMs = 0

  constructor(options: RepairServiceOptions) {
    const { selfId, clock, random, log, store, ring, keysIn, keysOf, onRun } = options
    this.#options = options
    this.#ring = ring()
    this.#isPaused = store.readMeta(pausedRow)?.[0] === pauseCodes.paused
    this.#scheduler = new Scheduler({
      selfId,
      random,
      get intervalMs() {
        return options.intervalMs
      },
      start: this.#runBackground
    })
    this.ledger = new Ledger(store, log)
    this.#planner = createPlanner(options, this.ledger)
    this.ledger.onEqual = (peer, partition) => this.#planner.foundEqual(peer, partition)

    const outgoing = this.#createOutgoing()
    const incoming = this.#createIncoming()
    this.outgoing = outgoing
    this.incoming = incoming
    this.#outgoingForVotes = this.#createOutgoing()
    this.totals = new SessionTotals({ outgoing, incoming })
    this.runs = new RepairRuns({
      clock,
      random,
      keysIn,
      keysOf,
      onRun,
      outgoing,
      partitionCount: () => ring().partitions,
      peers: () => this.peers,
      wake: this.wake
    })

    const { newestLayout, filled, health, copiesOf, refusal, flushWatermarks } = options
    this.membershipCatchUps = new MembershipCatchUps(
      { selfId, ring, newestLayout, filled, health, copiesOf, refusal },
      outgoing
    )
    const driverOptions = { clock, random, ring, flushWatermarks }
    this.#catchUps = new CatchUpDriver(driverOptions, outgoing, this.membershipCatchUps)
    this.#voteCatchUps = new CatchUpDriver(
      driverOptions,
      this.#outgoingForVotes,
      options.ballotCatchUps
    )
  }

  #createOutgoing(): OutgoingSessions {
    const { clock, health, concurrency, ring, refreshReports, startSession } = this.#options
    const onSessionEnd = (session: EndedSession) => this.#noteEnded(session)
    return new OutgoingSessions(
      { clock, health, concurrency, ring, refreshReports, startSession, onSessionEnd },
      this.ledger
    )
  }

  #createIncoming(): IncomingSessions {
    return this.#options.createResponder(() => {
      const since = this.ledger.lastMark
      return (report) => {
        this.totals.addIncoming(report)
        this.#noteShipped(report.peer, report)
        this.responded(report.peer, report.proven, since)
      }
    })
  }

  /** Records the end of a session that this node has initiated. */
  #noteEnded(session: EndedSession): void {
    const { log, onSessionEnd } = this.#options
    const { peer } = session.request
    const { end, reason, counters } = session
    if (end === 'failed') log.warn({ peer, reason }, 'an anti-entropy session failed')
    this.totals.addOutgoing(session)
    this.recent.add(session)
    this.#noteShipped(peer, counters)
    this.wake()
    onSessionEnd(session)
  }

  get intervalMs(): number {
    return this.#options.intervalMs
  }

  /** Whether an operator has paused background repair. */
  get isPaused(): boolean {
    return this.#isPaused
  }

  /** See `RoundPlanner.isRepairing`. */
  get isRepairing(): boolean {
    return this.#planner.isRepairing
  }

  /** Why background repair starts no sessions, or null if it is running. */
  get pauseReason(): string | null {
    if (!this.#options.enabled) return 'background repair is disabled (repair.enabled)'
    if (this.#isPaused) return 'paused by an operator'
    const { state, reason } = this.#options.pace()
    return state === 'paused' ? `paused: ${reason}` : null
  }

  /** The other members that share a partition with this node. */
  get partners(): string[] {
    return [...this.#sharedByPeer].flatMap(([id, partitions]) => (partitions.length > 0 ? id : []))
  }

  get #sharedByPeer(): SharedPartitions['byPeer'] {
    const ring = this.#options.ring()
    if (this.#shared?.epoch !== ring.epoch)
      this.#shared = sharedPartitions(ring, this.#options.selfId)
    return this.#shared.byPeer
  }

  /** The other members, as the scheduler and the repair runs see them now. */
  get peers(): readonly RepairPeer[] {
    const { selfId, health, upForMs, isFar, hintsBetween } = this.#options
    return [...this.#sharedByPeer].map(([id, partitions]) => ({
      id,
      partitions,
      round: () => this.#planner.roundWith(id, partitions),
      awaitsDelegates: (partition) => this.#planner.awaitsDelegates(id, partition),
      stage: this.#planner.stageWith(id),
      up: health.isOperational(id),
      hang: describeHang(health, selfId, id),
      fullDisks: this.#options.fullDisks(id),
      upForMs: upForMs(id),
      isFar: isFar(id),
      incompatibility: this.#options.incompatibility(id),
      priority: this.ledger.priorityAmong(partitions, id),
      isRunning: this.outgoing.isRunningWith(id),
      ...hintsBetween(id)
    }))
  }

  /** Why no background session with the peer starts now. Null until a step has seen the peer. */
  reasonFor(peer: string): string | null {
    return this.#waitReasons.get(peer) ?? null
  }

  start(): void {
    this.#followRing()
    this.#stepIn(0)
  }

  stop(): void {
    this.#options.timers.clear(this.#timer)
    this.#timer = null
    this.#cancelAll('this node is stopping')
  }

  /** Pauses background repair and resolves once that is durable. Repair runs continue. */
  async pause(): Promise<void> {
    this.#isPaused = true
    this.outgoing.cancelRun(null, 'background repair was paused')
    await this.#savePause('paused')
  }

  /** Resumes background repair and resolves once that is durable. */
  async resume(): Promise<void> {
    this.#isPaused = false
    this.wake()
    await this.#savePause('running')
  }

  async #savePause(state: keyof typeof pauseCodes): Promise<void> {
    const { store, disk } = this.#options
    try {
      await disk.unlessFull(store.writeMeta(pausedRow, Uint8Array.of(pauseCodes[state])))
    } catch (thrown) {
      // The pause applies at once, so on a full disk the operator need not wait until it is durable.
      if (AnnealError.from(thrown).code !== 'disk_full') throw thrown
    }
  }

  /** Compares the partition ahead of schedule, with the target or else with all other replicas. */
  markPriority(partition: number, reason: PriorityReason, target?: string): void {
    const { ring, selfId } = this.#options
    const replicas = ring().replicas(partition)
    if (!replicas.includes(selfId)) return
    const peers = replicas.filter((id) => id !== selfId && (target === undefined || id === target))
    this.ledger.mark(partition, peers, reason)
    this.wake()
  }

  /** Notes that the target has missed a write without a hint. Only another replica would learn when that write has arrived. */
  noteMissed(partition: number, target: string, newRows: number): void {
    const { ring, selfId, clock } = this.#options
    const replicas = ring().replicas(partition)
    if (target !== selfId && replicas.includes(selfId) && replicas.includes(target))
      this.ledger.noteMissed(partition, target, { atMs: clock.now(), newRows })
  }

  /**
   * The peers that still lack writes of `noteMissed`. Those of other regions are left out: the delegates repair them, and this
   * node may not learn of that before its full round.
   */
  get lackingPeers(): string[] {
    const { ring, selfId, countedRegionOf } = this.#options
    const isNear = (id: string) => countedRegionOf(id) === countedRegionOf(selfId)
    return ring().memberIds.filter(
      (id) => id !== selfId && isNear(id) && this.ledger.missedBy(id).size > 0
    )
  }

  /**
   * Ends the sessions of the previous ring epoch. Call it as soon as the ring changes, because a session that outlived
   * its epoch would record a proof in the next one.
   */
  ringChanged(): void {
    this.#followRing()
    this.wake()
  }

  /** Schedules a prompt round with a peer that has connected, because it may have another disk now. */
  cameUp(peer: string): void {
    this.#scheduler.cameUp(peer)
    this.#planner.forget(peer)
    this.wake()
  }

  /** Records the partitions that a session of the peer has found equal. `since` is `Ledger.lastMark` at its start. */
  responded(peer: string, proven: readonly number[], since: number): void {
    const { clock } = this.#options
    const outcomes = new Map(proven.map((partition) => [partition, equal]))
    const shared = findById(this.peers, peer)?.partitions ?? []
    if (this.#planner.isWholeRound(peer, shared, outcomes)) {
      this.#scheduler.coveredByPeer(peer, clock.monotonic())
    }
    this.ledger.record(peer, outcomes, { since, nowMs: clock.now() })
  }

  /**
   * Notes the rows that a session has shipped. If rows came from another region, it schedules sessions within this one,
   * so that each row crosses between the regions only once.
   */
  #noteShipped(peer: string, rows: SessionCounters): void {
    const { clock, isFar } = this.#options
    if (rows.rowsSent + rows.rowsReceived > 0) this.#planner.noteRepairing()
    if (rows.rowsReceived === 0 || !isFar(peer)) return
    for (const near of this.peers.filter(({ isFar }) => !isFar)) {
      this.#scheduler.expedite(near.id, clock.monotonic())
    }
    this.wake()
  }

  /** Takes the next step at once, unless the service is stopped. */
  readonly wake = (): void => {
    if (this.#timer !== null) this.#stepIn(0)
  }

  #stepIn(delayMs: number): void {
    const { timers } = this.#options
    timers.clear(this.#timer)
    this.#timer = timers.set(() => this.#step(), delayMs)
  }

  /** Builds the queue, and starts the sessions that are due. */
  #step(): void {
    const { selfId, clock, health, pollMs, copiesOf } = this.#options
    this.#followRing()
    this.#planner.observe()
    const isShipping = this.outgoing.inFlight.some(
      ({ counters }) => counters.differences > 0 || counters.rowsToShip > 0
    )
    if (isShipping) this.#planner.noteRepairing()
    const { peers, runs } = this
    const nowMs = clock.monotonic()
    const queue = [...this.#catchUps.queued(), ...runs.queued(peers)]
    this.#cancelLongPaused(nowMs)
    queue.push(...this.#backgroundEntries(peers, nowMs))
    const canRun = ({ peer }: QueueEntry) => describeHang(health, selfId, peer) === null
    const startDue = (entries: readonly QueueEntry[], outgoing: OutgoingSessions) =>
      startDueSessions(entries.filter(canRun), outgoing, nowMs, copiesOf, health.isWithinReach)
    const waitMs = Math.min(
      startDue(this.#voteCatchUps.queued(), this.#outgoingForVotes),
      startDue(queue, this.outgoing)
    )
    this.#stepIn(Math.max(stepMsMin, Math.min(waitMs, pollMs, runs.sampleEveryMs)))
  }

  /** Cancels the background sessions once repair has been paused for `pausedSessionMsMax`. */
  #cancelLongPaused(nowMs: number): void {
    const { pauseReason } = this
    if (pauseReason === null) this.#lastUnpausedMs = nowMs
    else if (nowMs - this.#lastUnpausedMs > pausedSessionMsMax) {
      this.outgoing.cancelRun(null, pauseReason)
    }
  }

  /** Returns the queue entries of background repair, and records why each peer waits. */
  #backgroundEntries(peers: readonly RepairPeer[], nowMs: number): QueueEntry[] {
    const { pauseReason } = this
    const { awaitsVotes, intervalMs } = this.#options
    const holdMs = Math.min(votesFirstMsMax, intervalMs)
    return peers.flatMap((peer) => {
      const { entries, waitReason } = this.#scheduler.queued(peer, pauseReason, nowMs)
      // A round would ship the rows that the catch-ups fetch anyway.
      const isHeld = entries.length > 0 && peer.upForMs < holdMs && awaitsVotes(peer.id)
      this.#waitReasons.set(peer.id, isHeld ? 'consistent keys catch up first' : waitReason)
      return isHeld ? [] : entries
    })
  }

  readonly #runBackground = async (session: BackgroundSession): Promise<void> => {
    const { peer, partitions } = session
    const mayFollowLogs = (partition: number) => this.#planner.mayFollowLogs(peer, partition)
    const outcome = await this.outgoing.run({ peer, partitions, mayFollowLogs }, null)
    this.#scheduler.ended(session, outcome, this.#options.clock.monotonic())
  }

  /** Ends all sessions if the ring has changed, because their partitions may have moved. It also forgets former members. */
  #followRing(): void {
    const before = this.#ring
    const ring = this.#options.ring()
    this.#ring = ring
    if (before.epoch === ring.epoch) return
    this.#cancelAll('the ring has changed')
    for (const { id, partitions } of this.peers) this.ledger.keepOnly(id, partitions)
    for (const id of before.memberIds) {
      if (ring.memberIds.includes(id)) continue
      this.#scheduler.forget(id)
      this.#waitReasons.delete(id)
      this.#planner.forget(id)
      this.ledger.keepOnly(id, [])
      this.totals.forget(id)
    }
  }

  #cancelAll(reason: string): void {
    this.outgoing.cancelAll(reason)
    this.#outgoingForVotes.cancelAll(reason)
    this.incoming.close(reason)
  }
}

function createPlanner(options: RoundPlannerOptions, ledger: Ledger): RoundPlanner {
  return new RoundPlanner(
    {
      selfId: options.selfId,
      get intervalMs() {
        return options.intervalMs
      },
      clock: options.clock,
      ring: options.ring,
      health: options.health,
      upForMs: options.upForMs,
      countedRegionOf: options.countedRegionOf,
      hasRoom: options.hasRoom,
      isBehind: options.isBehind,
      isPeerRepairing: options.isPeerRepairing,
      hintsDelivered: options.hintsDelivered,
      changesIn: options.changesIn,
      trees: options.trees,
      lag: options.lag,
      facts: options.facts
    },
    ledger
  )
}

function sharedPartitions(ring: Ring, selfId: string): SharedPartitions {
  const byPeer = new Map<string, number[]>()
  for (const id of ring.memberIds) if (id !== selfId) byPeer.set(id, [])
  for (let partition = 0; partition < ring.partitions; partition++) {
    const replicas = ring.replicas(partition)
    if (!replicas.includes(selfId)) continue
    for (const id of replicas) byPeer.get(id)?.push(partition)
  }
  return { epoch: ring.epoch, byPeer }
}
