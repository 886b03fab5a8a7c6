import { equalBytes } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import { peerBytesPerMsMin } from '../../core/limits.ts'
import type { Channel, Clock, RandomSource, TimerHandle, Timers } from '../../core/ports.ts'
import type { ReconcileRequest, Response } from '../../server/peers/wire/frames.ts'
import type { WorkShare } from '../pacing/work-share.ts'
import { CallPerformer } from './session-worker.ts'
import type { Call } from './calls.ts'
import { InitiatorSession } from './passes.ts'
import type { Question } from './messages.ts'
import type { PartitionLocks } from './partition-locks.ts'
import { encodeQuestion } from './question-codec.ts'
import type { FactName, RangeSide } from './range-side.ts'
import { keptReply } from './reply-codec.ts'
import {
  noCounters,
  nothingShipped,
  type PartitionOutcome,
  type SessionCounters,
  type SessionOutcome
} from './session-outcome.ts'

/** What came of a request: as the peer links tell it. */
export type RequestOutcome =
  | Response
  | {
      readonly kind: 'noResponse'
      readonly reason: 'unreachable' | 'lost' | 'timeout' | 'overloaded'
    }

export interface InitiatorOptions {
  readonly side: RangeSide
  readonly locks: PartitionLocks
  readonly clock: Clock
  readonly timers: Timers
  readonly random: RandomSource
  readonly share: WorkShare
  /** Resolves once so many bytes may be moved between this node and the peer, or nobody wants to any more. */
  readonly budget: (bytes: number, peer: string, isWanted: () => boolean) => Promise<void>
  /** Every request has exactly one outcome. */
  readonly request: (
    peer: string,
    channel: Channel,
    body: ReconcileRequest,
    timeoutMs: number,
    callback: (outcome: RequestOutcome) => void
  ) => void
}

export interface ReconcileOrder {
  readonly peer: string
  /** In rising order. Those that take part in another exchange of this node come out as busy. */
  readonly partitions: readonly number[]
  /** Refreshed from the members before. */
  readonly table: FactName
  readonly youngMs?: number
  /** See `SessionOptions`; without it they have always been connected. */
  readonly connectedSinceMs?: number
  readonly dryRun?: boolean
  /** The partitions whose trees both sides recompute from the rows first. */
  readonly recompute?: readonly number[]
  /** Told of partitions that are done with, and may be compared with others, while the session goes on. */
  readonly onSettled?: (outcomes: ReadonlyMap<number, PartitionOutcome>) => void
}

export interface RunningSession {
  readonly peer: string
  /** The partitions that the session was given; those that were busy here are not among them. */
  readonly partitions: readonly number[]
  readonly counters: SessionCounters
  /** Nothing is shipped, or taken in, any more. `ended` resolves. */
  cancel(reason: string): void
  /** Never rejects. */
  readonly ended: Promise<SessionOutcome>
}

export const defaultYoungMs = 2000
const requestTimeoutMs = 10_000
const attemptsMax = 3
/** In parts of the first attempt. A peer that has forgotten the exchange says so when it is asked again, not before. */
const patienceMax = 4
/**
 * For so long a peer that is there may recompute one tree, or send the largest row: hours would be needed only by what has
 * gone astray.
 */
const longAnswerMsMax = 3_600_000
const retryPauseMs = 250
/** The peer gives up a session that it has not heard of for 10 s. */
const keepAliveMs = 3000

/** Begins exchanges with other nodes: the thin shell around `InitiatorSession`. */
export class Initiator {
  readonly #options: InitiatorOptions

  constructor(options: InitiatorOptions) {
    this.#options = options
  }

  start(order: ReconcileOrder): RunningSession {
    return new SessionRun(this.#options, order)
  }
}

type AskCall = Extract<Call, { kind: 'ask' }>

class SessionRun implements RunningSession {
  readonly #options: InitiatorOptions
  readonly #order: ReconcileOrder
  readonly #id: Uint8Array
  readonly #session: InitiatorSession
  readonly #performer: CallPerformer
  readonly #settle: (outcome: SessionOutcome) => void
  readonly ended: Promise<SessionOutcome>
  readonly partitions: readonly number[]
  readonly #released = new Set<number>()
  #keepAlive: TimerHandle | null = null
  #over = false

  constructor(options: InitiatorOptions, order: ReconcileOrder) {
    this.#options = options
    this.#order = order
    const { side, locks, clock, timers, random, share, budget } = options
    const { peer, table, youngMs = defaultYoungMs, connectedSinceMs = 0 } = order
    const { dryRun = false, recompute = [] } = order
    this.#id = random.bytes(8)
    this.partitions = locks.take(order.partitions, this)
    const id = this.#id
    const partitions = this.partitions
    this.#session = new InitiatorSession({
      id,
      peer,
      side,
      table,
      partitions,
      youngMs,
      connectedSinceMs,
      dryRun,
      recompute
    })
    this.#performer = new CallPerformer({
      side,
      peer,
      clock,
      timers,
      share,
      budget: (bytes, isWanted) => budget(bytes, peer, isWanted),
      ask: (question) => this.#ask(question)
    })
    const { promise, resolve } = Promise.withResolvers<SessionOutcome>()
    this.ended = promise
    this.#settle = resolve
    const session = this.#session
    const driven = {
      start: () => session.start(),
      step: session.step.bind(session),
      isOver: () => session.outcome !== null
    }
    this.#performer.drive(driven, () => this.#end())
    this.#stayAlive()
  }

  get peer(): string {
    return this.#order.peer
  }

  get counters(): SessionCounters {
    return this.#session.counters
  }

  cancel(reason: string): void {
    this.#session.cancel(reason)
    this.#end()
  }

  #end(): void {
    if (this.#over) return
    this.#over = true
    this.#performer.stop()
    if (this.#keepAlive !== null) this.#options.timers.clear(this.#keepAlive)
    this.#options.locks.releaseAll(this)
    const { outcome } = this.#session
    const ended = outcome ?? emptyOutcome
    if (ended.end !== 'done') this.#tell('bulk', { kind: 'bye' })
    this.#settle(this.#withBusy(ended))
  }

  /** Adds the partitions that this node was comparing with somebody else. */
  #withBusy(outcome: SessionOutcome): SessionOutcome {
    if (this.partitions.length === this.#order.partitions.length) return outcome
    const partitions = new Map(outcome.partitions)
    for (const partition of this.#order.partitions) {
      if (!partitions.has(partition)) partitions.set(partition, busyHere)
    }
    if (this.partitions.length > 0) return { ...outcome, partitions }
    return { ...outcome, end: 'busy', reason: busyHere.reason, partitions }
  }

  /** Errors: what the peer refuses it with; `timeout` or `overloaded` where no answer comes. */
  async #ask(question: AskCall): Promise<Buffer> {
    const { clock } = this.#options
    const answered = Promise.withResolvers<Buffer>()
    const deadlineMs = question.isLong ? clock.monotonic() + longAnswerMsMax : 0
    let attemptsLeft = attemptsMax
    for (let patience = 1; ; patience = Math.min(2 * patience, patienceMax)) {
      if (this.#over) throw new AnnealError('not_ready', 'the exchange was ended')
      const outcome = await this.#attempt(question, patience, answered)
      if (Buffer.isBuffer(outcome)) return outcome
      const isFailure = outcome.kind === 'failure'
      if (isFailure && outcome.code !== 'overloaded') {
        const code = outcome.code === 'epoch' ? 'not_ready' : outcome.code
        throw new AnnealError(code, `${this.peer}: ${outcome.message}`)
      }
      const reason = outcome.kind === 'noResponse' ? outcome.reason : 'overloaded'
      // As long as the peer is there it may be at it, or the answer on its way.
      const isAtIt = reason === 'timeout' && clock.monotonic() < deadlineMs
      if (!isAtIt) attemptsLeft--
      if (attemptsLeft === 0 && isFailure) throw new AnnealError('overloaded', outcome.message)
      if (attemptsLeft === 0) {
        throw new AnnealError('timeout', `no answer of ${this.peer}: ${reason}`)
      }
      if (reason !== 'timeout') await this.#pause()
    }
  }

  /** How long an answer takes shows only when it does not come; it may still come by an attempt that was given up. */
  async #attempt(
    { number, payload, isLong }: AskCall,
    patience: number,
    answered: PromiseWithResolvers<Buffer>
  ): Promise<Buffer | RequestOutcome> {
    const { timers } = this.#options
    const timeoutMs = requestTimeoutMs * patience + payload.length / peerBytesPerMsMin
    const ended = Promise.withResolvers<RequestOutcome>()
    const timer = timers.set(
      () => ended.resolve({ kind: 'noResponse', reason: 'timeout' }),
      timeoutMs
    )
    const lastsMs = isLong ? longAnswerMsMax : timeoutMs
    void this.#request('bulk', number, payload, lastsMs).then((outcome) => {
      if (outcome.kind !== 'reconciled') return ended.resolve(outcome)
      const isOnItsWay = isLong && equalBytes(outcome.payload, keptReply)
      if (!isOnItsWay) answered.resolve(Buffer.from(outcome.payload))
    })
    const outcome = await Promise.race([answered.promise, ended.promise])
    timers.clear(timer)
    return outcome
  }

  #request(
    channel: Channel,
    number: number,
    payload: Buffer,
    timeoutMs: number
  ): Promise<RequestOutcome> {
    const body = { kind: 'reconcile', session: this.#id, number, payload } as const
    return new Promise((resolve) => {
      this.#options.request(this.peer, channel, body, timeoutMs, resolve)
    })
  }

  #pause(): Promise<void> {
    const { timers, random } = this.#options
    const delayMs = retryPauseMs * (0.5 + random.fraction())
    return new Promise((resolve) => timers.set(resolve, delayMs))
  }

  #stayAlive(): void {
    this.#keepAlive = this.#options.timers.set(() => {
      // Behind a large row on a narrow line it would come too late, as do the questions that were asked lately.
      this.#tell('small', { kind: 'keep' })
      this.#releaseDone()
      this.#stayAlive()
    }, keepAliveMs)
  }

  /** Large rows to a distant peer may take hours, in which the others are compared as far as that goes. */
  #releaseDone(): void {
    const done = new Map<number, PartitionOutcome>()
    for (const partition of this.partitions) {
      const outcome = this.#released.has(partition) ? null : this.#session.settled(partition)
      if (outcome !== null) done.set(partition, outcome)
    }
    if (done.size === 0) return
    this.#options.locks.release(done.keys(), this)
    for (const partition of done.keys()) this.#released.add(partition)
    this.#order.onSettled?.(done)
  }

  /** Says something to which no answer is awaited. */
  #tell(channel: Channel, question: Question): void {
    const payload = encodeQuestion(question, { facts: [], wanted: [] })
    void this.#request(channel, 0, payload, requestTimeoutMs)
  }
}

const emptyOutcome: SessionOutcome = {
  end: 'done',
  reason: '',
  partitions: new Map(),
  recomputed: [],
  counters: noCounters
}

const busyHere = {
  verdict: 'busy',
  reason: 'this node compares it with somebody else',
  ...nothingShipped
} as const
