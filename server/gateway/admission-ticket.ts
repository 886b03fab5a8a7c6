import { setImmediate, setTimeout } from 'node:timers/promises'
import { assert } from '../../core/assert.ts'
import { AnnealError, notReady } from '../../core/errors.ts'
import { redact } from '../../core/redaction.ts'
import { parseTraceparent, type Span, type Trace } from '../../core/trace.ts'
import { isoTime } from '../../core/wording.ts'
import {
  checkAllBuckets,
  checkGrant,
  type Grant,
  type Role
} from '../cluster/access/permissions.ts'
import { type Hold, openGroup, strangers } from '../process/fair-share.ts'
import type { Party } from '../process/party-usage.ts'
import type { AuditedCaller } from './audit-log.ts'
import { isRejection, type Rejection } from './authenticator.ts'
import type { Credential } from './credential.ts'
import type { Gateway } from './gateway.ts'
import { type GatewayOperation, requestTreatments } from './request-treatments.ts'
import { joinBatch, loadOf } from './tick-batching.ts'

/** What the gateway needs to know about the sender of a request. Each protocol implements it. */
export interface Caller extends AuditedCaller {
  readonly credential: Credential | null
  readonly isConnected: boolean
  /** Identifies the request in the log, or its connection if the protocol has no ids for requests. */
  readonly id?: string | number
  /** The client's W3C header, unchecked. */
  readonly traceparent?: string | undefined
}

/** The scope of a request that names no bucket, or itself hides the buckets that its access token does not match. */
export const noBucket = Symbol('no bucket')
/** The scope of a request that an access token with bucket patterns may not make. */
export const everyBucket = Symbol('every bucket')

export type Scope = string | typeof noBucket | typeof everyBucket

/** How long the node needs to read everything that arrived during a process pause. */
const catchUpMs = 100
/** How many buckets the record of a slow request names. */
const notedBucketsMax = 8
/** The record leaves out a longer name, so that a client cannot choose its size. */
const bucketCharactersMax = 256

/**
 * Takes one request through the gateway. A protocol calls `refusal` and `checkReady` when the request begins,
 * `start` once it has arrived completely, and `finish` when it answers, also with an error.
 */
export class Ticket implements Trace {
  span: Span | null = null
  waitedFor: Trace['waitedFor'] = ''
  readonly party: Party
  /** The memory of the request. Its body, its reads and writes and its response each take a part. */
  readonly memory: Hold
  readonly #gateway: Gateway
  readonly #caller: Caller
  #operation: GatewayOperation
  readonly #arrivedMs: number
  #identity: Grant | Rejection
  #startedMs: number | null = null
  #running: Hold | null = null
  #turn: Hold | null = null
  /** The number of single requests that this request combines, or 0. */
  #parts = 0
  #recordedParts = 0
  #isFinished = false
  readonly #buckets: string[] = []

  constructor(gateway: Gateway, caller: Caller, operation: GatewayOperation) {
    const identity = gateway.authenticator.identify(caller.credential)
    const group = isRejection(identity) ? strangers : (identity.name ?? openGroup)
    this.party = { group, address: caller.address }
    this.memory = gateway.memory.hold(this.party)
    this.#gateway = gateway
    this.#caller = caller
    this.#operation = operation
    this.#identity = identity
    this.#arrivedMs = gateway.node.clock.monotonic()
  }

  /** What the client may do. Read it only after `refusal` has returned null. */
  get grant(): Grant {
    assert(!isRejection(this.#identity), 'the request is authorised')
    return this.#identity
  }

  /** The name of the access token, or null if the request has no genuine token. */
  get tokenName(): string | null {
    return this.#identity.name
  }

  /** Returns why the client may not make the request, or null if it may. It does not throw, so that a flood of wrong tokens is cheap. */
  refusal(role: Role, scope: Scope): Rejection | AnnealError | null {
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

  /** Remembers a bucket of the request, in case it turns out slow. `refusal` does this for the buckets that it allows. */
  noteBucket(bucket: string): void {
    if (this.#buckets.length < notedBucketsMax && !this.#buckets.includes(bucket))
      this.#buckets.push(bucket)
  }

  /** Looks the access token up again, because it may have been revoked or have expired. Returns why it is invalid. */
  reauthenticate(): Rejection | null {
    this.#identity = this.#gateway.authenticator.identify(this.#caller.credential)
    return isRejection(this.#identity) ? this.#identity : null
  }

  /**
   * Counts `count` requests against the rate of the access token, of which `paid` were counted before. Call it only after
   * `refusal` has returned null. Errors: `rate_limited`.
   */
  charge(count: number, paid = 0): void {
    const { grant } = this
    if (grant.name === null) return
    const { usage } = this.#gateway.node.metrics
    const refusal = this.#gateway.rates.take(grant, count, paid)
    usage.tokenRequests.add(grant.name, count - paid)
    if (refusal === null) return
    usage.tokenRefusals.add(grant.name, count)
    throw refusal
  }

  /** Errors: `not_ready`. */
  checkReady(): void {
    const { id, lifecycle } = this.#gateway.node
    if (!requestTreatments[this.#operation].needsReadyNode || lifecycle.servesData) return
    const why = lifecycle.unreadiness
    if (why === '') return
    const detail = `node ${id} does not serve data yet (${why}); try again in a second, or use another node`
    throw notReady(detail)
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
   * - `not_ready` if the client of a write has disconnected during a process pause.
   */
  async start(bodyBytes: number, parts = 0): Promise<void> {
    if (this.#running !== null) return
    const gateway = this.#gateway
    const { isData, isRead, isWatch, isPipelined, turns } = requestTreatments[this.#operation]
    const requests = isData ? gateway.dataRequests : gateway.adminRequests
    this.#running = requests.hold(this.party)
    this.#parts = parts
    if (this.tokenName !== null)
      gateway.node.metrics.usage.tokenBytes.add(this.tokenName, bodyBytes)
    const count = Math.max(1, parts)
    if (!isWatch && !this.#running.tryGrow(count)) {
      const waitMs = gateway.node.config.http.defaultTimeoutMs
      if (!isPipelined || !(await this.#running.reserve(count, waitMs)))
        throw overloaded(`${requests.used} requests are in progress`)
    }
    this.#startedMs = gateway.node.clock.monotonic()
    // The request is authorised and admitted by now, so a stranger cannot cause spans.
    if (isData && !isWatch)
      this.span = gateway.tracer?.forClient(this.#operation, this.#caller.traceparent) ?? null
    const resumed = gateway.resumeGate.opened(this.#startedMs)
    if (resumed !== null) {
      await resumed
      // After this wait, `checkStillWanted` may no longer notice the pause, so the client is checked here.
      if (!isRead && !this.#caller.isConnected) throw abandoned(gateway.node.id)
    }
    if (turns !== null && !this.hasParts) {
      this.#turn = gateway[turns].hold(this.party)
      const hasTurn = await this.#turn.reserve(1, gateway.node.config.http.requestTimeoutMs)
      if (!hasTurn || !this.#caller.isConnected)
        throw overloaded(`too many ${turns} are in progress`)
    }
    await joinBatch(this.party, loadOf(bodyBytes, count))
    // Otherwise a thief could hold a body back, even an empty one, and have the request applied after the revocation.
    this.checkToken()
  }

  /** Turns a get into a waiting one. Call it before `start`. */
  expectWait(): void {
    this.#operation = 'wait'
  }

  get hasParts(): boolean {
    return this.#parts > 0
  }

  /** Records the outcome of one part. `finish` records the remaining parts with the outcome of the whole. */
  finishPart(operation: GatewayOperation, status: number): void {
    this.#recordedParts++
    assert(this.#recordedParts <= this.#parts, 'each part is recorded at most once')
    const { metrics, node } = this.#gateway
    metrics.record(operation, status, this.#arrivedMs, this.#startedMs, node.clock.monotonic())
  }

  /** Errors: `unauthenticated` or `not_ready` if the access token is no longer valid. */
  checkToken(): void {
    const rejection = this.reauthenticate()
    if (rejection !== null) throw new AnnealError(rejection.code, rejection.message)
  }

  /**
   * Refuses a write whose client gave up during a process pause. Otherwise: the client times out and writes a newer value
   * through another node, this node resumes, and the abandoned write supersedes the newer one. The remaining writes of
   * a batch are refused after any disconnect.
   *
   * Resolves with the monotonic time at which the client was known to be waiting. Errors: `not_ready`.
   */
  async checkStillWanted(): Promise<number> {
    const { clock, peers, id } = this.#gateway.node
    let wantedMs = clock.monotonic()
    if (peers.wasPaused) {
      await setTimeout(catchUpMs)
      wantedMs = clock.monotonic()
      // The event loop polls the sockets between a timer and an immediate.
      await setImmediate()
    } else if (this.#operation !== 'batch') return wantedMs
    if (this.#caller.isConnected) return wantedMs
    throw abandoned(id)
  }

  /** Ends the request, records its outcome as an HTTP status, and reports it if it was slow. A second call does nothing. */
  finish(status: number): void {
    if (this.#isFinished) return
    this.#isFinished = true
    this.#running?.release()
    this.#turn?.release()
    const { metrics, node } = this.#gateway
    const nowMs = node.clock.monotonic()
    for (let i = this.#recordedParts; i < Math.max(1, this.#parts); i++)
      metrics.record(this.#operation, status, this.#arrivedMs, this.#startedMs, nowMs)
    this.span?.end(status >= 500 ? String(status) : null, {
      'http.response.status_code': status,
      'anneal.waited_for': String(this.waitedFor)
    })
    const { isData, isWatch } = requestTreatments[this.#operation]
    const { slowRequestMs } = node.config.log
    if (!isData || isWatch || this.#startedMs === null || slowRequestMs === 0) return
    // The time of the upload does not count, because the client chooses it.
    const durationMs = Math.round(nowMs - this.#startedMs)
    if (durationMs < slowRequestMs) return
    const fields = {
      requestId: this.#caller.id,
      operation: this.#operation,
      status,
      durationMs,
      waitedFor: String(this.waitedFor) || undefined,
      traceId: parseTraceparent(this.span?.traceparent ?? this.#caller.traceparent)?.traceId
    }
    node.log.info(fields, 'slow request')
    node.overview.slowRequests.add({
      at: isoTime(node.clock.now()),
      node: node.id,
      ...fields,
      requestId: redact(String(fields.requestId)),
      buckets: this.#buckets.filter(({ length }) => length <= bucketCharactersMax),
      token: this.tokenName,
      waitedFor: fields.waitedFor ?? null,
      traceId: fields.traceId ?? null
    })
  }
}

function abandoned(node: string): AnnealError {
  return notReady(`node ${node} did not apply this: the client disconnected`)
}

export function overloaded(why: string): AnnealError {
  const detail = `this node is overloaded: ${why}; try again in a second, or use another node`
  return new AnnealError('overloaded', detail, { stored: false })
}
