import { assert } from '../../../core/assert.ts'
import { AnnealError } from '../../../core/errors.ts'
import { peerBytesPerMsMin } from '../../../core/limits.ts'
import { sum } from '../../../core/lists.ts'
import { increaseCount } from '../../../core/maps.ts'
import { noteWait } from '../../../core/trace.ts'
import { tooLate, withTimeLimit } from '../../../core/waiting.ts'
import { typeOf } from '../../../storage/rows/stored-bucket.ts'
import { bytesOfWrite } from '../../../storage/versions/write.ts'
import { kindOfWrite } from '../../../storage/versions/write-kind.ts'
import { decodeDetails } from '../../peers/failure-details.ts'
import { Cancellation, type Outcome } from '../../peers/requests.ts'
import { abandoned } from '../../process/request-record.ts'
import { type CoordinatorContext, epochRetriesMax } from '../coordinator-context.ts'
import { failureReasonOf } from '../peer-outcome.ts'
import { preferredFirst } from '../preferred-replicas.ts'
import { resolveQuorum } from '../quorum.ts'
import { writeUnavailable } from '../quorum-errors.ts'
import { fallbackCandidates, mayFallbackCoordinate } from '../sloppy-quorum.ts'
import {
  decodeCoordinated,
  decodeStamped,
  sendWrite,
  withoutValues
} from './forwarding-protocol.ts'
import { type KeyWrite, mayCoordinate, type StampedResult, type WriteResult } from './key-write.ts'
import {
  isRefusal,
  notStored,
  startedTooLate,
  timedOutBeforeStart,
  unknownOutcome,
  writeRefusal
} from './write-errors.ts'

/** The two steps on this node. It takes one if it is the best coordinator that is left. */
interface LocalSteps {
  readonly stamp: (write: KeyWrite) => Promise<StampedResult | null>
  readonly coordinate: (write: KeyWrite) => Promise<WriteResult>
}

/**
 * Forwards a write so that it takes effect once, however many coordinators get it (docs/internals/architecture.md#forwarding).
 *
 * 1. It asks for a stamp, which fixes the version. That stores nothing, so it goes on with the next node if one is silent.
 * 2. It sends the write to the node that has answered. With a stamp, every attempt stores the same version, so this step
 *    goes on too. A patch has no stamp, and neither has a write on a fallback. They go on only after a refusal.
 *
 * The coordinator cannot see the client, so this node checks it before every offer. A stamp that was made after the client had
 * left is therefore never stored.
 *
 * Errors: those of `WriteCoordinator.write`.
 */
export async function forwardWrite(
  context: CoordinatorContext,
  write: KeyWrite,
  here: LocalSteps
): Promise<WriteResult> {
  const { change } = write
  const { node, result: stamped } = await new Offers(context, {
    kind: 'stamp',
    write: { ...write, change: withoutValues(change) },
    first: null,
    here: here.stamp,
    decode: (outcome) => (outcome.kind === 'stamped' ? decodeStamped(outcome, change) : undefined)
  }).run()

  let stored = write
  if (stamped !== null) {
    assert(change.kind === 'put' || change.kind === 'delete', 'only a plain write has a stamp')
    stored = { ...write, change: { kind: 'stamped', stamp: stamped.stamp, write: change } }
  }
  const { result } = await new Offers(context, {
    kind: 'coordinate',
    write: stored,
    first: node,
    here: here.coordinate,
    decode: (outcome, coordinator) =>
      outcome.kind === 'coordinated' ? decodeCoordinated(outcome, coordinator, write) : undefined
  }).run()
  if (stamped === null) return result
  const { context: seen, headsOnly, contextTimeMs } = stamped
  return { ...result, context: seen, headsOnly, contextTimeMs }
}

interface Step<T> {
  readonly kind: 'stamp' | 'coordinate'
  readonly write: KeyWrite
  /** The node that has answered the first step. It is asked first. */
  readonly first: string | null
  readonly here: (write: KeyWrite) => Promise<T>
  /** Returns undefined if the outcome is a failure. Errors: DecodeError. */
  readonly decode: (outcome: Outcome<'stamp' | 'coordinate'>, node: string) => T | undefined
}

interface Success<T> {
  readonly node: string
  readonly result: T
}

/** `thrown` ends the write: it is an error of this node's own attempt, or a malformed answer. */
type Reply<T> =
  | Success<T>
  | { readonly node: string; readonly failure: Outcome }
  | { readonly node: string; readonly thrown: unknown }

/** The coordinator that got the step last, and the monotonic times at which it got the step and at which it counts as silent. */
interface Offer {
  readonly node: string
  readonly sentMs: number
  readonly silentAtMs: number
}

/** The least time that a coordinator gets before the write moves on to another. */
const patienceMsMin = 200
/** The least time that a coordinator gets if the write has a very short timeout. */
const hastyPatienceMs = 25
const triesPerNodeMax = 1 + epochRetriesMax
/** A write that has lost this many coordinators may be the cause, so it goes to no further one. */
const lostCoordinatorsMax = 2
/** The errors after which another coordinator may succeed. The first one may still have stored the write. */
const localErrors: ReadonlySet<string> = new Set(['overloaded', 'quorum_unavailable', 'timeout'])

/**
 * Offers one step of a forwarded write to one coordinator after another. It moves on if a coordinator refuses. A step that
 * is safe to repeat also moves on if the coordinator is silent for longer than usual (docs/internals/architecture.md#forwarding).
 */
class Offers<T> {
  readonly #context: CoordinatorContext
  readonly #step: Step<T>
  /** Whether several coordinators may get the step: it stores nothing, or always the same version. */
  readonly #isRepeatable: boolean
  /** The replies of the nodes that have the step and have not answered. None of them rejects. */
  readonly #awaited = new Map<string, Promise<Reply<T>>>()
  readonly #tries = new Map<string, number>()
  /** Frees the large requests to silent coordinators once the client has its answer. */
  readonly #cancellation = new Cancellation()
  /** A coordinator has failed, and may have stored the write. */
  #hasUnknownOutcome = false
  /** How many coordinators have disconnected while they had the value. */
  #lostCoordinators = 0
  /** What the client is told if no further coordinator succeeds. */
  #error: AnnealError | null = null

  constructor(context: CoordinatorContext, step: Step<T>) {
    this.#context = context
    this.#step = step
    this.#isRepeatable = step.kind === 'stamp' || step.write.change.kind === 'stamped'
  }

  async run(): Promise<Success<T>> {
    try {
      for (;;) {
        const offer = this.#mayOffer() ? this.#offerToNext() : null
        if (this.#awaited.size === 0) throw this.#forClient(this.#error ?? this.#unavailable())
        const success = await this.#awaitSuccess(offer)
        if (success !== null) return success
      }
    } finally {
      this.#cancellation.cancel()
    }
  }

  #mayOffer(): boolean {
    const { peers, selfId } = this.#context
    const { request, wantedMs } = this.#step.write
    if (this.#error?.code === 'bucket_dropped') return false
    if (this.#lostCoordinators >= lostCoordinatorsMax) return false
    if (this.#mayBeStored && !this.#isRepeatable) return false
    if (request.deadline.leftMs === 0)
      this.#error ??= timedOutBeforeStart(request.deadline.timeoutMs)
    else if (peers.wasPausedSince(wantedMs)) this.#error = startedTooLate(selfId)
    else if (request.hasLeft?.()) this.#error = notStored(abandoned(selfId))
    else return true
    return false
  }

  /** Gives the step to the best coordinator that does not have it. Returns null if there is none. */
  #offerToNext(): Offer | null {
    const { selfId, clock } = this.#context
    const { write: given, first } = this.#step
    const candidates = this.#candidates().filter((id) => !this.#awaited.has(id))
    const [node] = candidates
    if (node === undefined) return null
    // Only the stamper can keep its reports below a hint on a fallback.
    const mayUseFallbacks = given.change.kind !== 'stamped' || node === first
    const write = mayUseFallbacks ? given : { ...given, terms: { ...given.terms, sloppy: false } }
    increaseCount(this.#tries, node)
    const reply = this.#ask(node, write).catch((thrown: unknown) => ({ node, thrown }))
    this.#awaited.set(node, reply)
    const mayMoveOn = this.#isRepeatable && node !== selfId
    const patienceMs = mayMoveOn ? this.#patienceMs(node, candidates) : Infinity
    const sentMs = clock.monotonic()
    return { node, sentMs, silentAtMs: sentMs + patienceMs }
  }

  /**
   * Waits for the result of any coordinator. Resolves with null when it is time for another offer: the coordinator of
   * `latest` has failed or is silent or, without `latest`, any coordinator has failed.
   */
  async #awaitSuccess(latest: Offer | null): Promise<Success<T> | null> {
    const { clock, deadlines } = this.#context
    for (;;) {
      const patienceMs = (latest?.silentAtMs ?? Infinity) - clock.monotonic()
      const reply = await withTimeLimit(deadlines, patienceMs, Promise.race(this.#awaited.values()))
      if (reply === tooLate) {
        const { trace } = this.#step.write.request
        if (latest !== null) noteWait(trace, latest.node, clock.monotonic() - latest.sentMs)
        return null
      }
      if ('result' in reply) return reply
      this.#awaited.delete(reply.node)
      if ('thrown' in reply) throw this.#forClient(AnnealError.from(reply.thrown))
      this.#noteFailure(reply.node, reply.failure)
      if (latest === null || latest.node === reply.node) return null
    }
  }

  async #ask(node: string, write: KeyWrite): Promise<Reply<T>> {
    const context = this.#context
    const { clock, health, forwardingTimes, selfId } = context
    const { kind, here, decode } = this.#step
    const { trace, deadline } = write.request
    if (node === selfId) return { node, result: await here(write) }
    const sentMs = clock.monotonic()
    const outcome = await sendWrite(context, node, kind, write, this.#cancellation)
    noteWait(trace, node, clock.monotonic() - sentMs)
    const result = decode(outcome, node)
    if (result !== undefined) {
      if (kind === 'coordinate' && health.isWithinReach(node))
        forwardingTimes.writes.observe(clock.monotonic() - sentMs)
      return { node, result }
    }
    if (failureReasonOf(outcome) === 'epoch')
      await context.peers.mergeMetadata(node, deadline.leftMs)
    return { node, failure: outcome }
  }

  /** A coordinator that has refused the write as overloaded may get it again. Throws an error that any other coordinator would repeat. */
  #noteFailure(node: string, failure: Outcome): void {
    const reason = failureReasonOf(failure)
    const exclude = () => this.#tries.set(node, triesPerNodeMax)
    if (reason === 'lost' && this.#step.kind === 'coordinate') this.#lostCoordinators++
    if (reason === 'epoch') return
    if (reason === 'unreachable' || reason === 'not_ready') {
      exclude()
      return
    }
    const error = this.#errorOf(node, failure)
    // A refusal must not hide that an earlier coordinator may have stored the write.
    if (!isRefusal(error) || !this.#hasUnknownOutcome) this.#error = error
    if (isRefusal(error) && reason === 'overloaded') return
    if (reason !== 'interrupted') exclude()
    if (isRefusal(error)) return
    this.#hasUnknownOutcome = true
    if (!localErrors.has(error.code)) throw error
  }

  #errorOf(node: string, failure: Outcome): AnnealError {
    const isStamp = this.#step.kind === 'stamp'
    if (failure.kind === 'failure' && failure.code !== 'epoch') {
      const error = new AnnealError(failure.code, failure.message, decodeDetails(failure.details))
      if (error.code !== 'internal') return error
      // The cause, such as a failed disk, lies with that node, and its advice is not for this node's client.
      const what = `the coordinator, node ${node}, has failed (see its log)`
      return isStamp || isRefusal(error)
        ? writeRefusal('quorum_unavailable', `${what}: nothing was written; retry`)
        : new AnnealError('quorum_unavailable', `${what}: ${unknownOutcome}`)
    }
    const reason = failureReasonOf(failure)
    // The link's queue was full, so the request was never sent.
    if (reason === 'overloaded') return startedTooLate(node)
    const { timeoutMs } = this.#step.write.request.deadline
    const isClosed = reason === 'lost' || reason === 'interrupted'
    const what = isClosed ? 'disconnected' : `did not answer within ${timeoutMs} ms`
    const effect = isStamp ? 'nothing was written; retry' : unknownOutcome
    const error = new AnnealError('timeout', `the coordinator, node ${node}, ${what}: ${effect}`)
    return isStamp ? notStored(error) : error
  }

  /** Lists the possible coordinators, best first: the replicas that take the write or, if there are none, fallbacks. */
  #candidates(): string[] {
    const context = this.#context
    const { health, selfId, hints, cluster, store } = context
    const { write, first } = this.#step
    const { key, change, terms } = write
    const kind = kindOfWrite(change)
    const accepts = (id: string) => health.accepts(id, kind)
    const isAble = (id: string) => (id === selfId ? mayCoordinate(context, write) : accepts(id))
    let nodes = context.replicasOf(key).filter(isAble)
    const isSloppy = terms.sloppy && mayFallbackCoordinate(cluster.ring, typeOf(key))
    if (nodes.length === 0 && isSloppy && hints !== null && change.kind !== 'stamped') {
      nodes = fallbackCandidates(context, context.partitionOf(key)).filter(accepts)
    }
    const triesOf = (id: string) => this.#tries.get(id) ?? 0
    // Each term outweighs all later ones together.
    const costOf = (id: string) =>
      4 * triesOf(id) + 2 * Number(id !== first) + Number(id === selfId && !store.hasRoom)
    return preferredFirst(context, nodes)
      .filter((id) => triesOf(id) < triesPerNodeMax)
      .sort((a, b) => costOf(a) - costOf(b))
  }

  /**
   * Returns how long to wait for `node`, which is one of `candidates`. That is twice the usual time, and doubles with
   * each try, but always leaves time for another coordinator.
   */
  #patienceMs(node: string, candidates: readonly string[]): number {
    const { peers, cluster, forwardingTimes, selfId } = this.#context
    const { change, request } = this.#step.write
    const { leftMs } = request.deadline
    const tries = sum([...this.#tries.values()])
    const usualMs = Math.max(patienceMsMin, 2 * forwardingTimes.writes.boundMs) * 2 ** (tries - 1)
    const workMs = Math.min(usualMs + bytesOfWrite(change) / peerBytesPerMsMin, leftMs / 3)
    // The node's own round trip may be the very thing that is slow.
    const alike = candidates.filter(
      (id) => id !== selfId && cluster.isFar(id) === cluster.isFar(node)
    )
    const roundTripMs = Math.min(...alike.map((id) => peers.roundTripTo(id).boundMs))
    return Math.ceil(Math.min(leftMs, roundTripMs + Math.max(hastyPatienceMs, workMs)))
  }

  /** Whether a coordinator may have created a version. */
  get #mayBeStored(): boolean {
    return this.#step.kind === 'coordinate' && (this.#hasUnknownOutcome || this.#awaited.size > 0)
  }

  /** The client must not be told that nothing was written while an earlier coordinator may have stored the write. */
  #forClient(error: AnnealError): AnnealError {
    const { stored, ...details } = error.details
    if (stored !== false || !this.#mayBeStored) return error
    const message = `a coordinator did not answer, and the write could not be repeated: ${unknownOutcome}`
    return new AnnealError('timeout', message, details)
  }

  #unavailable(): AnnealError {
    const context = this.#context
    const { key, change, terms } = this.#step.write
    const replicas = context.replicasOf(key)
    const quorum = resolveQuorum(context, 'w', terms.w, context.partitionOf(key))
    const kind = kindOfWrite(change)
    return notStored(writeUnavailable(context, { kind, replicas, quorum, counts: () => false }))
  }
}
