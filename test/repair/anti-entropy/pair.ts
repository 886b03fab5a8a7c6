import type { Channel, Clock, TimerHandle, Timers } from '../../../core/ports.ts'
import type { SessionReplica } from '../../../repair/anti-entropy/anti-entropy-replica.ts'
import { InitiatorSession } from '../../../repair/anti-entropy/initiator/initiator.ts'
import type {
  InitiatorOptions,
  RequestOutcome
} from '../../../repair/anti-entropy/initiator/request-retry.ts'
import type { SessionSpec } from '../../../repair/anti-entropy/initiator/session-context.ts'
import {
  decodeRequest,
  type FailureFrame,
  type RequestFrame,
  type ResponseFrame
} from '../../../repair/anti-entropy/messages.ts'
import { PartitionLocks } from '../../../repair/anti-entropy/partition-locks.ts'
import {
  Responder,
  type ResponderReport
} from '../../../repair/anti-entropy/responder/responder.ts'
import type { SessionOutcome } from '../../../repair/anti-entropy/session-outcome.ts'
import { decodeFrame, encodeFrame } from '../../../server/peers/codec/frame-codec.ts'
import { encodeBatch } from '../../../server/peers/codec/link-codec.ts'
import { SeededRandom } from '../../simulator/world/seeded-random.ts'
import { timeBudget } from '../pacing/time-budget.ts'
import { tableName } from './memory-replica.ts'

interface Timer {
  readonly atMs: number
  readonly order: number
  readonly callback: () => void
}

/** A virtual clock that jumps to the next timer when no other work is left. */
export class StillTime implements Clock, Timers {
  #nowMs = 1_000_000
  #order = 0
  #underWay = 0
  readonly #timers = new Set<Timer>()

  now(): number {
    return this.#nowMs
  }

  monotonic(): number {
    return this.#nowMs
  }

  set(callback: () => void, delayMs: number): TimerHandle {
    const timer = { atMs: this.#nowMs + delayMs, order: this.#order++, callback }
    this.#timers.add(timer)
    return timer
  }

  clear(timer: TimerHandle | null): void {
    for (const known of this.#timers) if (known === timer) this.#timers.delete(known)
  }

  atEndOfTick(callback: () => void): void {
    this.soon(callback)
  }

  /** Runs the callback before time advances. */
  soon(callback: () => void): void {
    this.#underWay++
    setImmediate(() => {
      this.#underWay--
      callback()
    })
  }

  get waiting(): number {
    return this.#timers.size
  }

  /** Advances time until the promise settles. */
  async until<T>(promise: Promise<T>): Promise<T> {
    let settled = false
    const done = () => {
      settled = true
    }
    promise.then(done, done)
    for (let idle = 0; !settled; ) {
      await new Promise((resolve) => setImmediate(resolve))
      idle = this.#underWay > 0 ? 0 : idle + 1
      if (idle < 4) continue
      idle = 0
      this.#fireNext()
    }
    return promise
  }

  /** Simulates processor time. */
  work(ms: number): void {
    this.#nowMs += ms
  }

  async pass(ms: number): Promise<void> {
    await this.until(new Promise<void>((resolve) => this.set(resolve, ms)))
  }

  #fireNext(): void {
    let next: Timer | null = null
    for (const timer of this.#timers) {
      const isSooner =
        next === null ||
        timer.atMs < next.atMs ||
        (timer.atMs === next.atMs && timer.order < next.order)
      if (isSooner) next = timer
    }
    if (next === null) return
    this.#timers.delete(next)
    this.#nowMs = Math.max(this.#nowMs, next.atMs)
    next.callback()
  }
}

export type Fate = 'arrives' | 'lost' | 'twice' | 'late'

type Body = RequestFrame | ResponseFrame | FailureFrame

type Budget = InitiatorOptions['budget']['take']

/** An initiator and a responder, joined by a network that counts bytes and injects faults. */
export class Pair {
  readonly time = new StillTime()
  readonly ourLocks = new PartitionLocks()
  readonly theirLocks = new PartitionLocks()
  readonly responder: Responder
  readonly #initiator: InitiatorOptions
  readonly reports: ResponderReport[] = []
  /** The bytes sent in both directions. */
  bytes = 0
  requests = 0
  fate: (direction: 'request' | 'answer', count: number) => Fate = () => 'arrives'
  /** Observes every request. */
  onRequest: (body: RequestFrame) => void = () => {}
  answerInstead: ((body: RequestFrame) => RequestOutcome | null) | null = null
  readonly budgets: number[] = []
  /** The client load on both sides. */
  requestsPerSecond = 0
  ourBudget: Budget = () => Promise.resolve()
  theirBudget: Budget = () => Promise.resolve()
  #messages = 0
  readonly #inFlight = new Set<(outcome: RequestOutcome) => void>()
  #connection = {}

  constructor(ours: SessionReplica, theirs: SessionReplica) {
    const { time } = this
    const requestsPerSecond = () => this.requestsPerSecond
    const ports = { clock: time, timers: time }
    this.responder = new Responder({
      ...ports,
      budget: timeBudget(ports, requestsPerSecond, (bytes, peer, isWanted) => {
        this.budgets.push(bytes)
        return this.theirBudget(bytes, peer, isWanted)
      }),
      replica: theirs,
      locks: this.theirLocks,
      selfId: 'n2',
      concurrency: Number.POSITIVE_INFINITY,
      onOpen: () => (report) => this.reports.push(report)
    })
    this.#initiator = {
      ...ports,
      budget: timeBudget(ports, requestsPerSecond, (bytes, peer, isWanted) => {
        this.budgets.push(bytes)
        return this.ourBudget(bytes, peer, isWanted)
      }),
      replica: ours,
      locks: this.ourLocks,
      random: new SeededRandom('pair'),
      request: (_, ...request) => this.#request(...request)
    }
  }

  start(
    order: Partial<SessionSpec> & { readonly partitions: readonly number[] }
  ): InitiatorSession {
    return new InitiatorSession(this.#initiator, {
      peer: 'n2',
      table: tableName,
      connectedSinceMs: 0,
      dryRun: false,
      recompute: [],
      ...order
    })
  }

  run(
    order: Partial<SessionSpec> & { readonly partitions: readonly number[] }
  ): Promise<SessionOutcome> {
    return this.time.until(this.start(order).ended)
  }

  /** Replaces the connection and loses the messages in transit. */
  breakLink(): void {
    this.#connection = {}
    for (const settle of this.#inFlight) settle({ kind: 'noResponse', reason: 'lost' })
  }

  /** Passes a request to the responder. */
  deliver(
    body: RequestFrame,
    respond: (body: ResponseFrame | FailureFrame) => void,
    _channel: Channel = 'bulk'
  ): void {
    try {
      this.responder.handle(
        decodeRequest(body),
        { nodeId: 'n1', connection: this.#connection },
        respond
      )
    } catch (error) {
      respond({ kind: 'failure', code: 'bad_request', message: String(error), details: '' })
    }
  }

  #request(
    channel: Channel,
    body: RequestFrame,
    timeoutMs: number,
    callback: (outcome: RequestOutcome) => void
  ): void {
    this.requests++
    this.onRequest(body)
    const instead = this.answerInstead?.(body) ?? null
    if (instead !== null) {
      this.time.soon(() => callback(instead))
      return
    }
    let settled = false
    const settle = (outcome: RequestOutcome) => {
      if (settled) return
      settled = true
      this.#inFlight.delete(settle)
      this.time.clear(timer)
      callback(outcome)
    }
    this.#inFlight.add(settle)
    const timer = this.time.set(() => settle({ kind: 'noResponse', reason: 'timeout' }), timeoutMs)
    // Keep-alives depend on the clock and are not index bytes.
    const counted = decodeRequest(body).number > 0
    this.#carry('request', body, counted, (request) => {
      if (request.kind !== 'antiEntropy') return
      const respond = (answer: ResponseFrame | FailureFrame) => {
        this.#carry('answer', answer, counted, (arrived) => {
          if (arrived.kind !== 'antiEntropy') settle(arrived)
        })
      }
      this.deliver(request, respond, channel)
    })
  }

  // Uses the real frame codec, so that the byte count matches the wire.
  #carry(
    direction: 'request' | 'answer',
    body: Body,
    counted: boolean,
    arrive: (body: Body) => void
  ): void {
    const frame = encodeFrame({ id: 100, epoch: 'e'.repeat(32), body })
    if (counted) this.bytes += encodeBatch([frame]).length
    const deliver = () => {
      const found = decodeFrame(frame.message, frame.attachment).entries[0]?.body
      if (
        found?.kind === 'antiEntropy' ||
        found?.kind === 'antiEntropyReply' ||
        found?.kind === 'failure'
      ) {
        arrive(found)
      }
    }
    const fate = this.fate(direction, this.#messages++)
    if (fate === 'lost') return
    if (fate === 'late') this.time.set(deliver, 12_000)
    else this.time.soon(deliver)
    if (fate === 'twice') this.time.set(deliver, 20)
  }
}

export const stepOf = (frame: RequestFrame) => decodeRequest(frame).step.case
