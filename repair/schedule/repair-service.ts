import { AnnealError } from '../../core/errors.ts'
import { findById } from '../../core/lists.ts'
import type { Log, TimerHandle, Timers } from '../../core/ports.ts'
import type { Ring } from '../../ring/ring.ts'
import type { IncomingSessions, ResponderOptions } from '../anti-entropy/responder/responder.ts'
import type { SessionCounters } from '../anti-entropy/session-outcome.ts'
import { nothingShipped, type PartitionOutcome } from '../anti-entropy/session-outcome.ts'
import {
  type MembershipCatchUpOptions,
  MembershipCatchUps
} from '../membership/membership-catch-ups.ts'
import type { Pace } from '../pacing/rate-control.ts'
import { CatchUpDriver, type CatchUpDriverOptions, type CatchUpGoals } from './catch-up-driver.ts'
import type { PriorityReason } from './ledger.ts'
import { Ledger, type MetaStore } from './ledger.ts'
import type { EndedSession } from './outgoing-sessions.ts'
import { OutgoingSessions, type OutgoingSessionsOptions } from './outgoing-sessions.ts'
import { RepairRuns, type RunPorts } from './repair-runs.ts'
import { RoundPlanner, type RoundPlannerOptions } from './round-planner.ts'
import { type BackgroundSession, type RepairPeer, Scheduler } from './scheduler.ts'
import { type QueueEntry, startDueSessions } from './session-queue.ts'
import { SessionTotals } from './session-totals.ts'

interface RepairServiceOptions
  extends CatchUpDriverOptions,
    MembershipCatchUpOptions,
    RunPorts,
    RoundPlannerOptions,
    OutgoingSessionsOptions {
  readonly enabled: boolean
  /** The longest time before a change of the ring, the peers or the pace is noticed. */
  readonly pollMs: number
  readonly timers: Timers
  readonly log: Log
  /** See `RepairPeer.incompatibility`. */
  readonly incompatibility: (peer: string) => string | null
  readonly isFar: (peer: string) => boolean
  /** See `RepairPeer.hints`. */
  readonly hintsBetween: (peer: string) => number
  readonly pace: () => Pace
  readonly createResponder: (onOpen: ResponderOptions['onOpen']) => IncomingSessions
  /** The catch-ups of consistent buckets. Like those of a membership change, they ignore a pause. */
  readonly ballotCatchUps: CatchUpGoals
  /** Both sides of those catch-ups. They cover only consistent keys. */
  readonly forVotes: Pick<RepairServiceOptions, 'startSession' | 'createResponder'>
  /** Whether this node or the peer must catch up before it votes on consistent keys. */
  readonly awaitsVotes: (peer: string) => boolean
  readonly store: MetaStore
  /** `unlessFull` waits for a write, but rejects with `disk_full` if the disk fills up first. */
  readonly disk: { unlessFull(written: Promise<void>): Promise<void> }
}

/** Keeps an operator's pause of background repair across restarts. */
const pausedRow = 'repair-paused'
const stepMsMin = 20
/** A paused session keeps its partitions locked against other peers, so it ends after this. */
const pausedSessionMsMax = 10_000
/** After a peer has come up, background repair leaves the partitions to the catch-ups for votes for at most this long. */
const votesFirstMsMax = 10_000
/** The responder does not count rows per partition. */
const equal: PartitionOutcome = { verdict: 'equal', reason: '', ...nothingShipped }

/** Drives a node's anti-entropy: puts the sessions that membership changes, repair runs and the scheduler ask for into one queue. */
export class RepairService {
  readonly ledger: Ledger
  readonly outgoing: OutgoingSessions
  readonly incoming: IncomingSessions
  readonly totals: SessionTotals
  readonly runs: RepairRuns
  readonly membershipCatchUps: MembershipCatchUps
  readonly #catchUps: CatchUpDriver
  /** The catch-ups for votes have slots and locks of their own, so that they never wait for a fill of many hours. */
  readonly #votes: Pick<RepairService, 'outgoing' | 'incoming'>
  readonly #voteCatchUps: CatchUpDriver
  readonly #options: RepairServiceOptions
  readonly #scheduler: Scheduler
  readonly #planner: RoundPlanner
  readonly #waitReasons = new Map<string, string>()
  #shared = { epoch: '', byPeer: new Map<string, number[]>() }
  /** The ring at the last step. */
  #ring: Ring | null = null
  /** Null before `start` and after `stop`. */
  #timer: TimerHandle | null = null
  #isPaused: boolean
  #lastUnpausedMs = 0

  constructor(options: RepairServiceOptions) {
    this.#options = options
    this.#isPaused = options.store.readMeta(pausedRow)?.[0] === 1
    this.#scheduler = new Scheduler({
      ...options,
      get intervalMs() {
        return options.intervalMs
      },
      start: this.#runBackground
    })
    this.ledger = new Ledger(options.store, options.log)
    this.#planner = new RoundPlanner(options, this.ledger)
    this.ledger.onEqual = (peer, partition) => this.#planner.foundEqual(peer, partition)
    const { outgoing, incoming } = this.#openSessions(options)
    this.outgoing = outgoing
    this.incoming = incoming
    this.#votes = this.#openSessions({ ...options, ...options.forVotes })
    this.totals = new SessionTotals({ ...options, outgoing, incoming })
    this.runs = new RepairRuns({ ...options, outgoing, peers: () => this.peers, wake: this.wake })
    this.membershipCatchUps = new MembershipCatchUps(options, outgoing)
    this.#catchUps = new CatchUpDriver(options, outgoing, this.membershipCatchUps)
    this.#voteCatchUps = new CatchUpDriver(options, this.#votes.outgoing, options.ballotCatchUps)
  }

  #openSessions(options: RepairServiceOptions) {
    const onSessionEnd = (session: EndedSession) => {
      const { peer } = session.request
      const { end, reason, counters } = session
      if (end === 'failed') options.log.warn({ peer, reason }, 'an anti-entropy session failed')
      this.totals.addOutgoing(session)
      this.#shipped(peer, counters)
      this.wake()
      options.onSessionEnd(session)
    }
    const outgoing = new OutgoingSessions({ ...options, onSessionEnd }, this.ledger)
    const incoming = options.createResponder(() => {
      const since = this.ledger.lastMark
      return (report) => {
        this.totals.addIncoming(report)
        this.#shipped(report.peer, report)
        this.responded(report.peer, report.proven, since)
      }
    })
    return { outgoing, incoming }
  }

  /** Answers a request of a session that a peer has initiated. */
  readonly handle: IncomingSessions['handle'] = (request, origin, respond) =>
    (request.forVotes ? this.#votes : this).incoming.handle(request, origin, respond)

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

  /** Why background repair starts no sessions; empty if it does. */
  get pauseReason(): string {
    if (!this.#options.enabled) return 'background repair is disabled (repair.enabled)'
    if (this.#isPaused) return 'paused by an operator'
    const { state, reason } = this.#options.pace()
    return state === 'paused' ? `paused: ${reason}` : ''
  }

  get peers(): readonly RepairPeer[] {
    const { selfId, isUp, upForMs, isFar, hintsBetween } = this.#options
    const ring = this.#options.ring()
    if (this.#shared.epoch !== ring.epoch) this.#shared = sharedPartitions(ring, selfId)
    return [...this.#shared.byPeer].map(([id, partitions]) => ({
      id,
      partitions,
      round: () => this.#planner.roundWith(id, partitions),
      awaitsDelegates: (partition) => this.#planner.awaitsDelegates(id, partition),
      stage: this.#planner.stageWith(id),
      up: isUp(id),
      upForMs: upForMs(id),
      isFar: isFar(id),
      incompatibility: this.#options.incompatibility(id),
      priority: this.ledger.priorityAmong(partitions, id),
      isRunning: this.outgoing.isRunningWith(id),
      hints: hintsBetween(id)
    }))
  }

  /** Why no session with the peer starts now. */
  reasonFor(peer: string): string {
    return this.#waitReasons.get(peer) ?? ''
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
    this.outgoing.cancel('background repair was paused', null)
    await this.#savePause(true)
  }

  async resume(): Promise<void> {
    this.#isPaused = false
    this.wake()
    await this.#savePause(false)
  }

  async #savePause(paused: boolean): Promise<void> {
    const { store, disk } = this.#options
    try {
      await disk.unlessFull(store.writeMeta(pausedRow, Uint8Array.of(paused ? 1 : 0)))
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

  /** Call it as soon as the ring changes. A session that outlived its ring epoch would record a proof in the next one. */
  ringChanged(): void {
    this.#followRing()
    this.wake()
  }

  cameUp(peer: string): void {
    this.#scheduler.cameUp(peer)
    this.#planner.forget(peer)
    this.wake()
  }

  /** Records the partitions that a session initiated by the peer found equal. */
  responded(peer: string, proven: readonly number[], since: number): void {
    const { clock } = this.#options
    const outcomes = new Map(proven.map((partition) => [partition, equal]))
    const shared = findById(this.peers, peer)?.partitions ?? []
    if (this.#planner.isWholeRound(peer, shared, outcomes)) {
      this.#scheduler.coveredByPeer(peer, clock.monotonic())
    }
    this.ledger.record(peer, outcomes, { since, nowMs: clock.now() })
  }

  /** Schedules sessions within this region after rows came from another, so that each row crosses only once. */
  #shipped(peer: string, rows: SessionCounters): void {
    const { clock, isFar } = this.#options
    if (rows.rowsSent + rows.rowsReceived > 0) this.#planner.repaired()
    if (rows.rowsReceived === 0 || !isFar(peer)) return
    for (const near of this.peers.filter(({ isFar }) => !isFar)) {
      this.#scheduler.expedite(near.id, clock.monotonic())
    }
    this.wake()
  }

  /** Builds the queue anew. */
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
    const { clock, pollMs, copiesOf } = this.#options
    this.#followRing()
    this.#planner.observe()
    if (
      this.outgoing.inFlight.some(({ counters }) => counters.differences + counters.rowsToShip > 0)
    )
      this.#planner.repaired()
    const { peers, runs } = this
    const nowMs = clock.monotonic()
    const queue = [
      ...this.#catchUps.queued(),
      ...runs.queued(peers),
      ...this.#background(peers, nowMs)
    ]
    const waitMs = Math.min(
      startDueSessions(this.#voteCatchUps.queued(), this.#votes.outgoing, nowMs, copiesOf),
      startDueSessions(queue, this.outgoing, nowMs, copiesOf)
    )
    this.#stepIn(Math.max(stepMsMin, Math.min(waitMs, pollMs, runs.sampleEveryMs)))
  }

  #background(peers: readonly RepairPeer[], nowMs: number): QueueEntry[] {
    const { pauseReason, outgoing } = this
    const { awaitsVotes, intervalMs } = this.#options
    const holdMs = Math.min(votesFirstMsMax, intervalMs)
    if (pauseReason === '') this.#lastUnpausedMs = nowMs
    else if (nowMs - this.#lastUnpausedMs > pausedSessionMsMax) outgoing.cancel(pauseReason, null)
    return peers.flatMap((peer) => {
      const { entries, waitReason } = this.#scheduler.queued(peer, pauseReason, nowMs)
      // A round would ship the rows that the catch-ups fetch anyway.
      const isHeld = entries.length > 0 && peer.upForMs < holdMs && awaitsVotes(peer.id)
      this.#waitReasons.set(peer.id, isHeld ? 'consistent keys catch up first' : waitReason)
      return isHeld ? [] : entries
    })
  }

  readonly #runBackground = async (session: BackgroundSession): Promise<void> => {
    const { clock } = this.#options
    const startedMs = clock.monotonic()
    const outcome = await this.outgoing.run(session, null)
    const nowMs = clock.monotonic()
    if (outcome.end === 'busy') this.#scheduler.giveWay(nowMs - startedMs, nowMs)
    this.#scheduler.ended(session, outcome, nowMs)
  }

  /** A ring change ends all sessions, because their partitions may have moved. */
  #followRing(): void {
    const before = this.#ring
    const ring = this.#options.ring()
    this.#ring = ring
    if (before === null || before.epoch === ring.epoch) return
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
    for (const { outgoing, incoming } of [this, this.#votes]) {
      outgoing.cancel(reason)
      incoming.close()
    }
  }
}

function sharedPartitions(ring: Ring, selfId: string) {
  const byPeer = new Map<string, number[]>()
  for (const id of ring.memberIds) if (id !== selfId) byPeer.set(id, [])
  for (let partition = 0; partition < ring.partitions; partition++) {
    const replicas = ring.replicas(partition)
    if (!replicas.includes(selfId)) continue
    for (const id of replicas) byPeer.get(id)?.push(partition)
  }
  return { epoch: ring.epoch, byPeer }
}
