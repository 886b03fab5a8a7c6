import type { Log, TimerHandle, Timers } from '../../core/ports.ts'
import type { Ring } from '../../ring/ring.ts'
import { nothingShipped, type PartitionOutcome } from '../anti-entropy/session-outcome.ts'
import { CatchUp, type CatchUpOptions } from '../membership/catch-up.ts'
import type { Pace } from '../pacing/rate-control.ts'
import { IncomingSessions, type IncomingSessionsOptions } from './incoming-sessions.ts'
import { Ledger, type LedgerStorage } from './ledger.ts'
import type { PriorityReason } from './ledger-codec.ts'
import { OutgoingSessions, type OutgoingSessionsOptions } from './outgoing-sessions.ts'
import { RepairRuns, type RunPorts } from './repair-runs.ts'
import { RoundPlanner, type RoundPlannerOptions } from './round-planner.ts'
import { type PeerFacts, Scheduler, type SchedulerOptions } from './scheduler.ts'
import { SessionTotals } from './session-totals.ts'

interface RepairServiceOptions
  extends SchedulerOptions,
    CatchUpOptions,
    RunPorts,
    RoundPlannerOptions,
    OutgoingSessionsOptions,
    IncomingSessionsOptions {
  readonly enabled: boolean
  /** The longest time before a change of the ring, the peers or the pace is noticed. */
  readonly pollMs: number
  readonly timers: Timers
  readonly log: Log
  /** See `PeerFacts.incompatibility`. */
  readonly incompatibility: (peer: string) => string | null
  readonly isFar: (peer: string) => boolean
  /** See `PeerFacts.hints`. */
  readonly hintsBetween: (peer: string) => number
  readonly pace: () => Pace
  readonly storage: LedgerStorage
  /** Keeps an operator's pause across restarts. */
  readonly paused: { read(): boolean; write(paused: boolean): Promise<void> }
}

const stepMsMin = 20
/** A paused session keeps its partitions locked against other peers, so it ends after this. */
const pausedSessionMsMax = 10_000
/** The responder does not count rows per partition. */
const equal: PartitionOutcome = { verdict: 'equal', reason: '', ...nothingShipped }

/** Drives a node's anti-entropy: starts the sessions that membership changes, repair runs and the scheduler ask for. */
export class RepairService {
  readonly ledger: Ledger
  readonly outgoing: OutgoingSessions
  readonly incoming: IncomingSessions
  readonly totals: SessionTotals
  readonly runs: RepairRuns
  readonly catchUp: CatchUp
  readonly #options: RepairServiceOptions
  readonly #scheduler: Scheduler
  readonly #planner: RoundPlanner
  #reasons: ReadonlyMap<string, string> = new Map()
  #shared = { epoch: '', byPeer: new Map<string, number[]>() }
  /** The ring at the last step. */
  #ring: Ring | null = null
  /** Null before `start` and after `stop`. */
  #timer: TimerHandle | null = null
  #isPaused: boolean
  #lastUnpausedMs = 0

  constructor(options: RepairServiceOptions) {
    this.#options = options
    this.#isPaused = options.paused.read()
    this.#scheduler = new Scheduler(options)
    this.ledger = new Ledger(options.storage, options.log)
    this.#planner = new RoundPlanner(options, this.ledger)
    this.ledger.onEqual = (peer, partition) => this.#planner.foundEqual(peer, partition)
    this.outgoing = new OutgoingSessions(options, this.ledger, (request, outcome) => {
      const { peer } = request
      const { end, reason } = outcome
      if (end === 'failed') options.log.warn({ peer, reason }, 'an anti-entropy session failed')
      this.totals.addOutgoing(request, outcome)
      this.#shipped(peer, outcome.counters)
      this.#wake()
    })
    this.incoming = new IncomingSessions(options, this.ledger, (report, since) => {
      this.totals.addIncoming(report)
      this.#shipped(report.peer, report)
      this.responded(report.peer, report.proven, since)
    })
    const { outgoing, incoming } = this
    this.totals = new SessionTotals({ outgoing, incoming, keysIn: options.keysIn })
    this.runs = new RepairRuns({ ...options, outgoing, peers: () => this.peers, wake: this.#wake })
    this.catchUp = new CatchUp(options, outgoing)
  }

  get intervalMs(): number {
    return this.#options.intervalMs
  }

  /** Whether an operator has paused background repair. */
  get isPaused(): boolean {
    return this.#isPaused
  }

  /** Why background repair starts no sessions; empty if it does. */
  get pauseReason(): string {
    if (!this.#options.enabled) return 'background repair is disabled (repair.enabled)'
    if (this.#isPaused) return 'paused by an operator'
    const { state, reason } = this.#options.pace()
    return state === 'paused' ? `paused: ${reason}` : ''
  }

  get peers(): readonly PeerFacts[] {
    const { selfId, isUp, isFar, hintsBetween } = this.#options
    const ring = this.#options.ring()
    if (this.#shared.epoch !== ring.epoch) this.#shared = sharedPartitions(ring, selfId)
    return [...this.#shared.byPeer].map(([id, partitions]) => ({
      id,
      partitions,
      round: () => this.#planner.roundWith(id, partitions),
      stage: this.#planner.stageWith(id),
      up: isUp(id),
      isFar: isFar(id),
      incompatibility: this.#options.incompatibility(id),
      priority: this.ledger.priorityAmong(partitions, id),
      divergence: this.totals.divergenceFrom(id),
      isRunning: this.outgoing.isRunningWith(id),
      isBlocked: !partitions.some((partition) => this.outgoing.isFree(partition)),
      hints: hintsBetween(id)
    }))
  }

  /** Why no session with the peer starts now. */
  reasonFor(peer: string): string {
    return this.#reasons.get(peer) ?? ''
  }

  start(): void {
    this.#followRing()
    this.#stepIn(0)
  }

  stop(): void {
    if (this.#timer !== null) this.#options.timers.clear(this.#timer)
    this.#timer = null
    this.#cancelAll('this node is stopping')
  }

  /** Pauses background repair and resolves once that is durable. Repair runs continue. */
  async pause(): Promise<void> {
    this.#isPaused = true
    this.outgoing.cancel('background repair was paused', null)
    await this.#options.paused.write(true)
  }

  async resume(): Promise<void> {
    this.#isPaused = false
    this.#wake()
    await this.#options.paused.write(false)
  }

  /** Compares the partition ahead of schedule, with the target or else with all other replicas. */
  markPriority(partition: number, reason: PriorityReason, target?: string): void {
    const { ring, selfId } = this.#options
    const replicas = ring().replicas(partition)
    if (!replicas.includes(selfId)) return
    const peers = replicas.filter((id) => id !== selfId && (target === undefined || id === target))
    this.ledger.mark(partition, peers, reason)
    this.#wake()
  }

  /** Call it at once: a session that outlived its ring epoch would record a proof in the next one. */
  ringChanged(): void {
    this.#followRing()
    this.#wake()
  }

  cameUp(peer: string): void {
    this.#scheduler.cameUp(peer)
    this.#planner.forget(peer)
    this.#wake()
  }

  /** Records the partitions that a session initiated by the peer found equal. */
  responded(peer: string, proven: readonly number[], since: number): void {
    const { clock } = this.#options
    const outcomes = new Map(proven.map((partition) => [partition, equal]))
    const shared = this.peers.find(({ id }) => id === peer)?.partitions ?? []
    const isWholeRound = this.#planner.isWholeRound(peer, shared, outcomes)
    this.#scheduler.responded(peer, { nowMs: clock.monotonic(), isWholeRound })
    this.ledger.record(peer, outcomes, { since, nowMs: clock.now() })
  }

  /** Rows cross to a region once, and its gateway passes them on. */
  #shipped(peer: string, rows: Record<'rowsSent' | 'rowsReceived', number>): void {
    const { clock, isFar } = this.#options
    if (rows.rowsSent + rows.rowsReceived > 0) this.#planner.repaired()
    if (rows.rowsReceived === 0 || !isFar(peer)) return
    for (const near of this.peers.filter(({ isFar }) => !isFar)) {
      this.#scheduler.expedite(near.id, clock.monotonic())
    }
    this.#wake()
  }

  readonly #wake = (): void => {
    if (this.#timer !== null) this.#stepIn(0)
  }

  #stepIn(delayMs: number): void {
    const { timers, pollMs } = this.#options
    if (this.#timer !== null) timers.clear(this.#timer)
    this.#timer = timers.set(() => {
      this.#followRing()
      const waitMs = Math.min(pollMs, this.catchUp.step(), this.runs.step(), this.#stepBackground())
      this.#stepIn(Math.max(stepMsMin, waitMs))
    }, delayMs)
  }

  /** Starts the sessions that are due and returns the time until the next. */
  #stepBackground(): number {
    const { clock } = this.#options
    const { pauseReason, outgoing } = this
    const nowMs = clock.monotonic()
    this.#planner.observe()
    if (pauseReason === '') this.#lastUnpausedMs = nowMs
    else if (nowMs - this.#lastUnpausedMs > pausedSessionMsMax) outgoing.cancel(pauseReason, null)
    for (;;) {
      const facts = { nowMs, pauseReason, freeSlots: outgoing.freeSlots, peers: this.peers }
      const { start, waitMs, reasons } = this.#scheduler.next(facts)
      this.#reasons = reasons
      if (start === null) return waitMs
      void outgoing.run(start, null).then((outcome) => {
        this.#scheduler.ended(start.peer, { ...start, nowMs: clock.monotonic() }, outcome)
      })
    }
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
      this.#planner.forget(id)
      this.ledger.forget(id)
      this.totals.forget(id)
    }
  }

  #cancelAll(reason: string): void {
    this.outgoing.cancel(reason)
    this.incoming.close()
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
