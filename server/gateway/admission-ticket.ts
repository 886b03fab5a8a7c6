import { setImmediate, setTimeout } from 'node:timers/promises'
import { assert } from '../../core/assert.ts'
import { AnnealError, notReady } from '../../core/errors.ts'
import { describeWait, noteWait, type Span, type Trace, type Tracer } from '../../core/trace.ts'
import { deadlinesOf, tooLate, withTimeLimit } from '../../core/waiting.ts'
import type { NodeEnvironment } from '../api/environment.ts'
import type { AdmissionApi, StatisticsApi } from '../api/gateway-api.ts'
import {
  checkAllBuckets,
  checkGrant,
  type Grant,
  type Role
} from '../cluster/access/permissions.ts'
import { type FairShare, type Hold, openGroup, strangers } from '../process/fair-share.ts'
import type { Party } from '../process/party-usage.ts'
import { transferMs } from '../process/request-memory.ts'
import { abandoned, RequestDeadline, type RequestRecord } from '../process/request-record.ts'
import type { LoadCounts } from '../status/collect/load-recorder.ts'
import type { AuditedCaller } from './audit-log.ts'
import { type Authenticator, isRejection, type Rejection } from './authenticator.ts'
import type { Credential } from './credential.ts'
import type { RequestMetrics } from './request-metrics.ts'
import { type GatewayOperation, requestTreatments } from './request-treatments.ts'
import type { ResumeGate } from './resume-gate.ts'
import { reportSlowRequest } from './slow-request.ts'
import { type BatchStart, loadOf, patienceMsMin, type TickQueue } from './tick-queue.ts'
import type { TokenRates } from './token-rates.ts'

/** What the gateway needs to know about the sender of a request. Each protocol implements it. */
export interface Caller extends AuditedCaller {
  readonly credential: Credential | null
  readonly isConnected: boolean
  /** Whether the connection has ended in such a way that the client may want none of its remaining writes. */
  readonly hasGivenUp?: boolean
  /** Whether the node has stopped reading the connection, so that it would not see the client leave. */
  readonly isPaused?: boolean
  /** Identifies the request in the log, or its connection if the protocol has no ids for requests. */
  readonly id?: string | number
  /** The client's W3C header, unchecked. */
  readonly traceparent?: string | undefined
  /** The timeout that the client has chosen, if any. */
  readonly timeoutMs?: number | undefined
  /** How long this node has kept the request waiting while it arrived. That counts against a chosen timeout. */
  readonly heldBackMs?: number
}

/** The checks that a request must pass, and the limits that it counts against. */
interface TicketChecks {
  readonly authenticator: Pick<Authenticator, 'identify'>
  readonly rates: Pick<TokenRates, 'take' | 'owe' | 'isInDebt'>
  readonly admission: Pick<
    AdmissionApi,
    'unreadiness' | 'untilStarted' | 'wasPaused' | 'stalledMsSince'
  >
  readonly resumeGate: Pick<ResumeGate, 'opened'>
  readonly queue: Pick<TickQueue, 'join' | 'isDelayed' | 'overload' | 'ticks'>
  refuses(party: Party): boolean
  readonly memory: Pick<FairShare, 'hold'>
  readonly dataRequests: Pick<FairShare, 'hold' | 'used'>
  readonly waitingRequests: Pick<FairShare, 'hold'>
  readonly adminRequests: Pick<FairShare, 'hold' | 'used'>
  readonly scans: Pick<FairShare, 'hold'>
  readonly batches: Pick<FairShare, 'hold'>
}

/** The parts of the gateway that a ticket uses: the checks, and the places where it records the request. */
interface TicketGateway extends TicketChecks {
  readonly environment: NodeEnvironment
  readonly statistics: StatisticsApi
  readonly metrics: Pick<RequestMetrics, 'record'>
  /** Null if tracing is off. */
  readonly tracer: Tracer | null
}

/** The scope of a request that names no bucket, or whose handler hides the buckets that the access token does not match. */
export const noBucket = Symbol('no bucket')
/** The scope of a request that concerns all buckets. An access token with bucket patterns may not make it. */
export const everyBucket = Symbol('every bucket')

/** The buckets that a request touches: one bucket by its name, none, or all. */
export type Scope = string | typeof noBucket | typeof everyBucket

/** How long the node needs to read everything that arrived during a process pause. */
const catchUpMs = 100
/** How many buckets the record of a slow request names. */
const notedBucketsMax = 8
/** A wait that is a smaller share of a request does not explain its duration. */
const explainingShareMin = 0.25
/** A request notes its time in the queue only from this duration on. */
const queuedMsMin = 1
/** The status under which a request is counted if its client has left before the response, as in nginx. */
export const abandonedStatus = 499

/** The refusal of a full queue. It has no stack trace, because an overloaded node sends thousands in a second. */
export const queueIsFull = {
  code: 'overloaded',
  message:
    'this node is overloaded: it gets more requests than it can serve; try again in a second, or use another node',
  details: { stored: false, applied: false }
} as const

/**
 * Takes one request through the gateway. A protocol calls `authorize` and `checkReady` when the request begins,
 * `start` once it has arrived completely, and `finish` when it answers, also with an error. From `start` on, the ticket
 * is the record of the request.
 */
export class Ticket implements Trace, RequestRecord {
  span: Span | null = null
  longestWait: Trace['longestWait'] = null
  readonly trace: Trace = this
  readonly party: Party
  /** The memory of the request. Its body, its reads and writes and its response each take a part. */
  readonly memory: Hold
  readonly #gateway: TicketGateway
  readonly caller: Caller
  #operation: GatewayOperation
  readonly #arrivedMs: number
  #identity: Grant | Rejection
  /** The monotonic time of the admission; null until then. */
  #startedMs: number | null = null
  #deadline: RequestDeadline | null = null
  /** The request's share of the limit on running requests; null before `start`. */
  #running: Hold | null = null
  /** The turn of a scan or a batch, of which only a few run at once. */
  #turn: Hold | null = null
  /** The number of single requests that this request combines; null if it is one request. */
  #parts: number | null = null
  #recordedParts = 0
  /** The finished operations of a batch without parts. */
  #keys: LoadCounts | null = null
  #bytes = 0
  #hasRun = false
  #isFinished = false
  readonly #buckets: string[] = []

  constructor(gateway: TicketGateway, caller: Caller, operation: GatewayOperation) {
    const identity = gateway.authenticator.identify(caller.credential)
    this.party = partyOf(identity, caller.address)
    this.memory = gateway.memory.hold(this.party)
    this.#gateway = gateway
    this.caller = caller
    this.#operation = operation
    this.#identity = identity
    this.#arrivedMs = gateway.environment.clock.monotonic()
  }

  /** What the client may do. Read it only after `authorize` has returned null. */
  get grant(): Grant {
    assert(!isRejection(this.#identity), 'the request is authorised')
    return this.#identity
  }

  /** Read it only after `start`. */
  get deadline(): RequestDeadline {
    assert(this.#deadline !== null, 'the request has started')
    return this.#deadline
  }

  /** The name of the access token, or null if the request has no genuine token. */
  get tokenName(): string | null {
    return this.#identity.name
  }

  /**
   * Checks that the client may make the request, and notes the bucket if it may. Returns the reason for a refusal, or null.
   * It does not throw, so that a flood of wrong tokens is cheap.
   */
  authorize(role: Role, scope: Scope): Rejection | AnnealError | null {
    const identity = this.#identity
    if (isRejection(identity)) return identity
    try {
      checkGrant(identity, role, typeof scope === 'string' ? scope : undefined)
      if (scope === everyBucket) checkAllBuckets(identity)
      if (typeof scope === 'string') this.noteBucket(scope)
      return null
    } catch (thrown) {
      return AnnealError.from(thrown)
    }
  }

  /** Remembers a bucket of the request, in case it turns out slow. `authorize` does this for the buckets that it allows. */
  noteBucket(bucket: string): void {
    if (this.#buckets.length < notedBucketsMax && !this.#buckets.includes(bucket))
      this.#buckets.push(bucket)
  }

  /** Adds a part of the request or of its response to its size, in case it turns out slow. Call it before `finish`. */
  noteBytes(bytes: number): void {
    this.#bytes += bytes
  }

  /** Looks the access token up again, because it may have been revoked or have expired. Returns why it is invalid. */
  reauthenticate(): Rejection | null {
    this.#identity = this.#gateway.authenticator.identify(this.caller.credential)
    return isRejection(this.#identity) ? this.#identity : null
  }

  /**
   * Counts `count` requests against the rate of the access token, of which `paid` were counted before. Call it only after
   * `authorize` has returned null. Errors: `rate_limited`.
   */
  charge(count: number, paid = 0): void {
    const { grant } = this
    if (grant.name === null) return
    const { rates, statistics } = this.#gateway
    const refusal = rates.take(grant, count, paid)
    statistics.countTokenRequests(grant.name, count - paid)
    if (refusal === null) return
    statistics.countTokenRefusals(grant.name, count)
    throw refusal
  }

  /** Counts work that cannot be refused any more as `count` requests. The later requests of the access token pay for it. */
  addCost(count: number): void {
    if (count > 0 && !isRejection(this.#identity)) this.#gateway.rates.owe(this.#identity, count)
  }

  /** Whether the access token has yet to pay for earlier work. */
  get isInDebt(): boolean {
    return !isRejection(this.#identity) && this.#gateway.rates.isInDebt(this.#identity)
  }

  /** A new node founds its cluster within seconds, so its first requests wait instead of failing. Null if there is no need to wait. */
  untilStarted(): Promise<unknown> | null {
    return requestTreatments[this.#operation].needsReadyNode
      ? this.#gateway.admission.untilStarted()
      : null
  }

  /** Refuses a request that needs a ready node while this node is not ready. Errors: `not_ready`. */
  checkReady(): void {
    if (!requestTreatments[this.#operation].needsReadyNode) return
    const { admission, environment } = this.#gateway
    const why = admission.unreadiness()
    if (why === null) return
    const detail = `node ${environment.nodeId} does not serve data yet (${why}); try again in a second, or use another node`
    throw notReady(detail)
  }

  /** Returns the refusal of a data request that would wait too long, or null. A protocol asks before it spends work on the request. */
  checkQueue(): typeof queueIsFull | null {
    const { isData, isWatch } = requestTreatments[this.#operation]
    if (!isData || isWatch || !this.#gateway.refuses(this.party)) return null
    this.#gateway.statistics.countShed()
    return queueIsFull
  }

  /**
   * Admits the request, and resolves when it may run. A request over a limit fails at once instead of waiting in memory
   * for its timeout. A second call does nothing.
   *
   * A small batch, or the commands of a pipeline that start together, combine several single requests. Such a ticket counts
   * as that many `parts`, in the limits and in the metrics, and needs no turn.
   *
   * Errors:
   * - `overloaded` if the request is over a limit.
   * - `unauthenticated` or `not_ready` if the access token is no longer valid.
   * - `not_ready` if the client has disconnected.
   */
  async start(bodyBytes: number, parts: number | null = null): Promise<void> {
    if (this.#running !== null) return
    const gateway = this.#gateway
    const { config, clock, nodeId } = gateway.environment
    const { isData, isWatch, isPipelined, turns } = requestTreatments[this.#operation]
    const requests = isData ? gateway.dataRequests : gateway.adminRequests
    this.#running = requests.hold(this.party)
    this.#parts = parts
    if (this.tokenName !== null) gateway.statistics.countTokenBytes(this.tokenName, bodyBytes)
    const count = parts ?? 1
    if (!isWatch && !this.#running.tryGrow(count)) {
      const waitMs = config.http.defaultTimeoutMs
      const isAdmitted = isPipelined && (await this.#running.reserve(count, waitMs))
      if (!isAdmitted) {
        if (isData) gateway.statistics.countShed()
        // The refusals of an overload must not keep it going.
        if (requests.used >= config.limits.maxInFlightRequests)
          gateway.queue.overload.noteUnserved()
        throw overloaded(`${requests.used} requests are in progress`)
      }
    }
    this.#startedMs = clock.monotonic()
    this.#deadline = this.#deadlineFrom(this.#startedMs, bodyBytes)
    // The request is authorised and admitted by now, so a client without a token cannot create spans.
    if (isData && !isWatch)
      this.span = gateway.tracer?.forClient(this.#operation, this.caller.traceparent) ?? null
    const resumed = gateway.resumeGate.opened(this.#startedMs)
    if (resumed !== null) await this.#awaitResume(resumed)
    const queuedAtMs = resumed === null ? this.#startedMs : clock.monotonic()
    try {
      if (turns !== null && !this.hasParts) await this.#awaitTurn(turns, this.#running)
      const { queue } = gateway
      const { ticks } = queue
      const turn = await queue.join(this.party, loadOf(bodyBytes, count))
      const isPrompt = queue.ticks === ticks + 1
      if (turn !== 'started' || !isPrompt) await this.#checkAfterQueue(turn, isPrompt)
      this.#hasRun = true
    } finally {
      const queuedMs = clock.monotonic() - queuedAtMs
      if (queuedMs >= queuedMsMin) noteWait(this, `the queue of ${nodeId}`, queuedMs)
    }
    // The token is checked again, because a client with a stolen token could delay the body until after the revocation.
    this.checkToken()
  }

  /** Checks a request that may have waited long. Errors: `not_ready` if the client has left; `overloaded`. */
  async #checkAfterQueue(turn: BatchStart, isPrompt: boolean): Promise<void> {
    const { queue, environment, statistics } = this.#gateway
    // The end of a connection becomes visible one poll after its request. A client may close its sending side and still
    // want the response, so only a node that is delayed looks for it.
    if (isPrompt) await setImmediate()
    if (!this.caller.isConnected) throw abandoned(environment.nodeId)
    const { isData, isPipelined } = requestTreatments[this.#operation]
    if (turn !== 'expired' || !isData || isPipelined) return
    // A request may have just joined a batch that is old because of another client's backlog.
    const waitedMs = environment.clock.monotonic() - this.deadline.startedMs
    if (waitedMs < queue.overload.waitMsMax / 2) return
    statistics.countShed()
    throw new AnnealError(queueIsFull.code, queueIsFull.message, queueIsFull.details)
  }

  /** The time of an upload does not count, because the client chooses it. A default timeout grows with its size. */
  #deadlineFrom(admittedMs: number, bodyBytes: number): RequestDeadline {
    const { config, clock } = this.#gateway.environment
    const { timeoutMs, heldBackMs = 0 } = this.caller
    if (timeoutMs !== undefined)
      return new RequestDeadline(clock, admittedMs - heldBackMs, timeoutMs, 'chosen')
    const defaultMs = config.http.defaultTimeoutMs + transferMs(bodyBytes)
    return new RequestDeadline(clock, admittedMs, defaultMs, 'default')
  }

  /** Waits until the node has caught up after a process pause. Errors: `overloaded`, `not_ready`. */
  async #awaitResume(resumed: Promise<void>): Promise<void> {
    const { nodeId, timers, clock } = this.#gateway.environment
    const sinceMs = clock.monotonic()
    const outcome = await withTimeLimit(deadlinesOf(timers), this.deadline.leftMs, resumed)
    noteWait(this, `a pause of ${nodeId}`, clock.monotonic() - sinceMs)
    if (outcome === tooLate) throw overloaded('it is catching up after a pause')
    if (!this.caller.isConnected) throw abandoned(nodeId)
  }

  /**
   * Waits until a scan or a batch may run. Its default timeout starts only then. It costs the node nothing meanwhile, so it
   * counts as waiting, and not as `running`. Errors: `overloaded`.
   */
  async #awaitTurn(turns: 'scans' | 'batches', running: Hold): Promise<void> {
    const { environment, waitingRequests } = this.#gateway
    const { requestTimeoutMs } = environment.config.http
    const isChosen = this.deadline.origin === 'chosen'
    // A scan that got its turn just before its deadline could only time out.
    const share = turns === 'scans' ? 1 / 2 : 1
    const waitMs = Math.min(requestTimeoutMs, isChosen ? share * this.deadline.leftMs : Infinity)
    this.#turn = this.#gateway[turns].hold(this.party)
    const waiting = waitingRequests.hold(this.party)
    running.resize(0)
    const hasTurn = await this.#turn.reserve(1, waiting.tryGrow(1) ? waitMs : 0)
    waiting.release()
    if (!hasTurn || !this.caller.isConnected) throw overloaded(`too many ${turns} are in progress`)
    if (!this.#isFinished) running.resize(1)
    if (!isChosen) this.#deadline = this.deadline.restarted()
  }

  /** Resolves when a long request may fill another tick. */
  nextTurn(): Promise<unknown> {
    return this.#gateway.queue.join(this.party, 1)
  }

  /** Treats the get as a watch, because it will wait for its key to change. Call it before `start`. */
  expectWait(): void {
    this.#operation = 'wait'
  }

  /** Whether `start` has admitted the request as several single requests. */
  get hasParts(): boolean {
    return this.#parts !== null
  }

  /** Records the outcome of one part. `finish` records the remaining parts with the outcome of the whole. */
  finishPart(operation: GatewayOperation, status: number): void {
    this.#recordedParts++
    assert(this.#parts !== null, 'only a combined request has parts')
    assert(this.#recordedParts <= this.#parts, 'each part is recorded at most once')
    const { metrics, environment } = this.#gateway
    const nowMs = environment.clock.monotonic()
    const counted = this.caller.isConnected ? status : abandonedStatus
    metrics.record(operation, counted, this.#arrivedMs, this.#startedMs, nowMs)
  }

  /** Counts one operation of a batch without parts in the load. The batch remains one request in the metrics. */
  countKey(isRead: boolean, status: number): void {
    this.#keys ??= { reads: 0, writes: 0, errors: 0 }
    this.#keys[isRead ? 'reads' : 'writes']++
    if (status >= 500) this.#keys.errors++
  }

  /** Authenticates the request again. Errors: `unauthenticated` or `not_ready` if the access token is no longer valid. */
  checkToken(): void {
    const rejection = this.reauthenticate()
    if (rejection !== null) throw new AnnealError(rejection.code, rejection.message)
  }

  /** See `RequestRecord.hasLeft`. A client that has disconnected soon after its request may have closed only its sending side. */
  readonly hasLeft = (): boolean => {
    if (this.caller.hasGivenUp) return true
    if (this.caller.isConnected) return false
    const { environment, queue } = this.#gateway
    const waitedMs = environment.clock.monotonic() - (this.#startedMs ?? Infinity)
    return waitedMs >= patienceMsMin || queue.isDelayed
  }

  /**
   * Refuses a write whose client has given up, as during a process pause. Without this check a write could be lost: the client times
   * out and writes a newer value through another node, this node resumes, and the abandoned write supersedes the newer one.
   * The remaining writes of a batch are refused after any disconnect.
   *
   * Returns the monotonic time at which the client was known to be waiting. Errors: `not_ready`.
   */
  readonly stillWanted = (): number | Promise<number> => {
    const { admission, environment } = this.#gateway
    if (admission.wasPaused()) return this.#checkAfterPause()
    const nowMs = environment.clock.monotonic()
    const isRefused = this.#operation === 'batch' ? !this.caller.isConnected : this.hasLeft()
    if (isRefused) throw abandoned(environment.nodeId)
    return nowMs
  }

  async #checkAfterPause(): Promise<number> {
    const { clock, nodeId } = this.#gateway.environment
    await setTimeout(catchUpMs)
    const wantedMs = clock.monotonic()
    // The event loop polls the sockets between a timer and an immediate.
    await setImmediate()
    if (!this.caller.isConnected) throw abandoned(nodeId)
    if (this.caller.isPaused)
      throw notReady(`node ${nodeId} was paused and did not apply this; retry`)
    return wantedMs
  }

  /** Ends the request, records its outcome as an HTTP status, and reports it if it was slow. A second call does nothing. */
  finish(outcome: number): void {
    if (this.#isFinished) return
    this.#isFinished = true
    const status = this.caller.isConnected ? outcome : abandonedStatus
    const { metrics, environment, queue } = this.#gateway
    const { isData, isWatch } = requestTreatments[this.#operation]
    const nowMs = environment.clock.monotonic()
    if (isData && !isWatch && this.#hasRun) queue.overload.noteFinished(this.#parts ?? 1, nowMs)
    if (isData && !isWatch && status === abandonedStatus) queue.overload.noteUnserved()
    this.#running?.release()
    this.#turn?.release()
    for (let i = this.#recordedParts; i < (this.#parts ?? 1); i++)
      metrics.record(this.#operation, status, this.#arrivedMs, this.#startedMs, nowMs, this.#keys)
    this.span?.end(status >= 500 ? String(status) : null, {
      'http.response.status_code': status,
      'anneal.waited_for': this.#waitedFor(nowMs) ?? ''
    })
    this.#reportIfSlow(status, nowMs)
  }

  /** Names what has taken the time of the request. Returns null if no wait explains it. */
  #waitedFor(nowMs: number): string | null {
    const { admission, environment } = this.#gateway
    const wait = this.longestWait
    const startedMs = this.#startedMs ?? nowMs
    // A paused process reads no answers, so the peers only seem to be late.
    const stalledMs = admission.stalledMsSince(startedMs)
    const explainingMs = explainingShareMin * (nowMs - startedMs)
    if (stalledMs > Math.max(explainingMs, (wait?.ms ?? 0) / 2))
      return `a pause of ${environment.nodeId}`
    if (wait === null || wait.ms < explainingMs) return null
    return describeWait(wait, environment.nodeId)
  }

  #reportIfSlow(status: number, nowMs: number): void {
    const { environment, statistics } = this.#gateway
    const { isData, isWatch } = requestTreatments[this.#operation]
    const { slowRequestMs } = environment.config.log
    if (!isData || isWatch || this.#startedMs === null || slowRequestMs === 0) return
    // The time of the upload does not count, because the client chooses it.
    const durationMs = Math.round(nowMs - this.#startedMs)
    if (durationMs < slowRequestMs) return
    reportSlowRequest(environment, statistics, {
      requestId: this.caller.id,
      operation: this.#operation,
      status,
      bytes: this.#bytes,
      durationMs,
      waitedFor: this.#waitedFor(nowMs),
      traceparent: this.span?.traceparent ?? this.caller.traceparent,
      buckets: this.#buckets,
      tokenName: this.tokenName
    })
  }
}

/** Returns the party whose share of the limits a request uses. */
export function partyOf(identity: Grant | Rejection, address: string): Party {
  return { group: isRejection(identity) ? strangers : (identity.name ?? openGroup), address }
}

/** Returns the error for a request that exceeds a limit of this node. Nothing of the request has been stored. */
export function overloaded(why: string): AnnealError {
  const detail = `this node is overloaded: ${why}; try again in a second, or use another node`
  return new AnnealError('overloaded', detail, { stored: false })
}
