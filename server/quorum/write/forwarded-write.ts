import { noBytes } from '../../../core/bytes.ts'
import { AnnealError } from '../../../core/errors.ts'
import { peerBytesPerMsMin } from '../../../core/limits.ts'
import type { TimerHandle } from '../../../core/ports.ts'
import { noteWait } from '../../../core/trace.ts'
import { bytesOfWrite, type Write } from '../../../storage/versions/apply-write.ts'
import { kindOfWrite } from '../../../storage/versions/write-kind.ts'
import { decodeDetails } from '../../peers/codec/failure-details.ts'
import { Cancellation, type Outcome } from '../../peers/peer-link.ts'
import { type CoordinatorContext, epochRetriesMax } from '../coordinator-context.ts'
import { reasonOf } from '../peer-outcome.ts'
import { resolveQuorum } from '../quorum.ts'
import { writeUnavailable } from '../quorum-errors.ts'
import { fallbackCandidates } from '../sloppy-quorum.ts'
import { mayCoordinate, sendWrite, toResult } from './forwarding-protocol.ts'
import type { Coordinate, KeyWrite, WriteResult } from './key-write.ts'
import { notStored, startedTooLate, timedOutBeforeStart, unknownOutcome } from './write-errors.ts'

/** The minimum time that a coordinator gets before the write moves on to another. */
const patienceMsMin = 200
/** The minimum time that a coordinator gets if the write has a very short timeout. */
const hastyPatienceMs = 25
const triesPerNodeMax = 1 + epochRetriesMax

/** The errors after which another coordinator may succeed. The first one may still have stored the write. */
const localErrors: ReadonlySet<string> = new Set(['overloaded', 'quorum_unavailable', 'timeout'])

/**
 * Forwards a write so that it takes effect once, however many coordinators get it. A replica stamps the write first, and
 * every attempt then stores the same version (docs/decisions/0094-stamped-writes.md).
 *
 * A patch has no stamp, because its value depends on the row. Neither has a write for a sole replica or a fallback.
 */
export async function forwardWrite(
  context: CoordinatorContext,
  write: KeyWrite,
  coordinateHere: Coordinate
): Promise<WriteResult> {
  const { change } = write
  const deadlineMs = context.clock.monotonic() + write.timeoutMs
  const send = (step: KeyWrite, stamper: string | null = null) =>
    new ForwardedWrite(context, step, { coordinateHere, deadlineMs, stamper }).run()
  const needsStamp = () =>
    change.group === undefined &&
    context.replicasOf(write.key).length > 1 &&
    healthyReplicas(context, write).length > 0
  if (!needsStamp()) return send(write)
  let stamped: WriteResult
  try {
    stamped = await send({ ...write, change: withoutValues(change), onlyStamp: true })
  } catch (thrown) {
    if (needsStamp()) throw thrown
    return send(write)
  }
  const { stamp, coordinator, headsOnly, contextTimeMs } = stamped
  const stored = await send({ ...write, change: { ...change, stamp } }, coordinator)
  return { ...stored, context: stamped.context, headsOnly, contextTimeMs }
}

function withoutValues(change: Write): Write {
  const empty = { value: change.value && noBytes, contentType: '', meta: [] }
  const siblings = (change.siblings ?? []).map((one) => ({ ...one, ...empty, value: noBytes }))
  return { ...change, ...empty, siblings }
}

function healthyReplicas(context: CoordinatorContext, write: KeyWrite): string[] {
  const { peers, selfId, replicasOf } = context
  const kind = kindOfWrite(write.change)
  return replicasOf(write.key).filter((id) =>
    id === selfId ? mayCoordinate(context, write) : peers.accepts(id, kind)
  )
}

interface Forwarding {
  readonly coordinateHere: Coordinate
  readonly deadlineMs: number
  /** The replica that has stamped the write. It is asked first. */
  readonly stamper: string | null
}

/**
 * Sends one step of a write to one coordinator after another. It moves on if a coordinator refuses. A step that is safe to
 * repeat also moves on if the coordinator is silent for longer than usual (docs/decisions/0042-silent-nodes.md).
 */
class ForwardedWrite {
  readonly #context: CoordinatorContext
  readonly #write: KeyWrite
  readonly #forwarding: Forwarding
  readonly #isRepeatable: boolean
  readonly #result = Promise.withResolvers<WriteResult>()
  readonly #tries = new Map<string, number>()
  /** The coordinators that have not answered yet. */
  readonly #open = new Set<string>()
  /** Frees the large requests to silent coordinators once the client has its answer. */
  readonly #cancellation = new Cancellation()
  /** Runs while this node waits for the latest coordinator alone. */
  #patience: TimerHandle | null = null
  /** An attempt has failed with an unknown outcome. */
  #mayBeStored = false
  #isOver = false
  #error: AnnealError | null = null

  constructor(context: CoordinatorContext, write: KeyWrite, forwarding: Forwarding) {
    this.#context = context
    this.#write = write
    this.#forwarding = forwarding
    this.#isRepeatable = write.onlyStamp === true || write.change.stamp !== undefined
  }

  run(): Promise<WriteResult> {
    this.#goOn()
    return this.#result.promise
  }

  #goOn(): void {
    if (this.#isOver) return
    if (this.#patience !== null) this.#context.timers.clear(this.#patience)
    this.#patience = null
    try {
      const coordinators = this.#mayStart() ? this.#coordinators() : []
      const [target] = coordinators
      if (target !== undefined) this.#offer(target, coordinators)
      else if (this.#open.size === 0) throw this.#error ?? this.#unavailable()
    } catch (thrown) {
      this.#fail(thrown)
    }
  }

  #mayStart(): boolean {
    if (this.#error?.code === 'bucket_dropped') return false
    const { peers, selfId } = this.#context
    if (this.#hasCopies && !this.#isRepeatable) return false
    if (this.#leftMs() <= 0) this.#error ??= timedOutBeforeStart(this.#write.timeoutMs)
    else if (peers.wasPausedSince(this.#write.wantedMs)) this.#error = startedTooLate(selfId)
    else return true
    return false
  }

  /**
   * Lists the possible coordinators, best first: the healthy replicas or, if there are none, fallbacks. A replica in
   * another region costs two slow round trips, and a stopping node may drop the request.
   */
  #coordinators(): string[] {
    const context = this.#context
    const { peers, selfId, hints, cluster, slowPeers } = context
    const kind = kindOfWrite(this.#write.change)
    let nodes = healthyReplicas(context, this.#write)
    if (nodes.length === 0 && this.#write.sloppy && hints !== null && !this.#isRepeatable) {
      const accepts = (id: string) =>
        id === selfId ? context.accepts(kind) : peers.accepts(id, kind)
      nodes = fallbackCandidates(context, this.#write.key).filter(accepts)
    }
    const triesOf = (id: string) => this.#tries.get(id) ?? 0
    const isSlow = (id: string) => slowPeers.has(id) || (id === selfId && !context.store.hasRoom)
    const costOf = (id: string) =>
      16 * triesOf(id) +
      8 * Number(id !== this.#forwarding.stamper) +
      4 * Number(isSlow(id)) +
      2 * Number(peers.isStopping(id)) +
      Number(cluster.isFar(id))
    return nodes
      .filter((id) => !this.#open.has(id) && triesOf(id) < triesPerNodeMax)
      .sort((a, b) => costOf(a) - costOf(b))
  }

  #offer(target: string, coordinators: readonly string[]): void {
    const context = this.#context
    const { selfId, timers, clock, slowPeers } = context
    const { stamper, coordinateHere } = this.#forwarding
    // Only the stamper can keep its reports below a hint on a fallback.
    const sloppy = this.#write.sloppy && (stamper === null || stamper === target)
    const write = { ...this.#write, sloppy, timeoutMs: this.#leftMs() }
    this.#tries.set(target, (this.#tries.get(target) ?? 0) + 1)
    if (target === selfId) {
      this.#isOver = true
      coordinateHere(write).then(this.#result.resolve, (thrown: unknown) => this.#fail(thrown))
      return
    }
    const onLate = () => {
      slowPeers.add(target)
      this.#goOn()
    }
    const patience = this.#isRepeatable
      ? timers.set(onLate, this.#patienceMs(target, coordinators))
      : null
    const sentMs = clock.monotonic()
    this.#patience = patience
    this.#open.add(target)
    // After a silent coordinator, the wait for that one is what has made the write slow.
    if (this.#open.size === 1) noteWait(write.trace, target)
    void sendWrite(context, target, write, this.#cancellation)
      .then(async (outcome) => {
        if (outcome.kind === 'coordinated') {
          if (!write.onlyStamp) slowPeers.forwarding.observe(clock.monotonic() - sentMs)
          this.#end()
          return this.#result.resolve(toResult(outcome, target, write))
        }
        await this.#onFailure(target, outcome)
        this.#open.delete(target)
        if (this.#patience === null || this.#patience === patience) this.#goOn()
      })
      .catch((thrown: unknown) => {
        this.#mayBeStored = true
        this.#fail(thrown)
      })
  }

  /**
   * Returns how long to wait for a coordinator. That is twice the usual time, and doubles with each try, but always
   * leaves time for another coordinator.
   */
  #patienceMs(target: string, coordinators: readonly string[]): number {
    const { peers, cluster, slowPeers, selfId } = this.#context
    const leftMs = this.#leftMs()
    const tries = this.#tries.values().reduce((sum, count) => sum + count)
    const usualMs = Math.max(patienceMsMin, 2 * slowPeers.forwarding.boundMs) * 2 ** (tries - 1)
    const workMs = Math.min(
      usualMs + bytesOfWrite(this.#write.change) / peerBytesPerMsMin,
      leftMs / 3
    )
    // The target's own round trip may be the very thing that is slow.
    const alike = coordinators.filter(
      (id) => id !== selfId && cluster.isFar(id) === cluster.isFar(target)
    )
    const roundTripMs = Math.min(...alike.map((id) => peers.roundTripTo(id).boundMs))
    return Math.ceil(Math.min(leftMs, roundTripMs + Math.max(hastyPatienceMs, workMs)))
  }

  async #onFailure(target: string, outcome: Outcome): Promise<void> {
    const reason = reasonOf(outcome)
    if (reason === 'epoch') {
      const { peers } = this.#context
      return new Promise((done) => peers.gossipMetadata(target, this.#leftMs(), done))
    }
    if (reason === 'unreachable' || reason === 'not_ready') {
      return void this.#tries.set(target, triesPerNodeMax)
    }
    const error = toError(outcome, target, this.#write)
    const isRefusal = error.details['stored'] === false
    // A coordinator that was paused may succeed at the next try.
    if (!isRefusal || reason !== 'overloaded') this.#tries.set(target, triesPerNodeMax)
    if (!isRefusal || !this.#mayBeStored) this.#error = error
    if (isRefusal) return reason === 'overloaded' ? this.#checkStillWanted() : undefined
    this.#mayBeStored = true
    if (!localErrors.has(error.code)) this.#fail(error)
  }

  /**
   * Checks that the client is still waiting. A coordinator that was paused may refuse the write long after the client
   * has left and written again.
   */
  async #checkStillWanted(): Promise<void> {
    try {
      if (!this.#isOver) await this.#write.stillWanted?.()
    } catch (thrown) {
      this.#result.reject(thrown)
      this.#fail(thrown)
    }
  }

  /** Whether an earlier attempt may have created a version. */
  get #hasCopies(): boolean {
    return !this.#write.onlyStamp && (this.#mayBeStored || this.#open.size > 0)
  }

  #end(): void {
    this.#cancellation.cancel()
    this.#isOver = true
    if (this.#patience !== null) this.#context.timers.clear(this.#patience)
  }

  #fail(thrown: unknown): void {
    this.#end()
    const error = AnnealError.from(thrown)
    const { stored, ...details } = error.details
    if (stored !== false || !this.#hasCopies) return this.#result.reject(error)
    const message = `a coordinator did not answer, and the write could not be repeated: ${unknownOutcome}`
    this.#result.reject(new AnnealError('timeout', message, details))
  }

  #unavailable(): AnnealError {
    const context = this.#context
    const replicas = context.replicasOf(this.#write.key)
    const partition = context.partitionOf(this.#write.key)
    const quorum = resolveQuorum(context, 'w', this.#write.w, partition, replicas)
    const kind = kindOfWrite(this.#write.change)
    return notStored(writeUnavailable(context, { kind, replicas, quorum, counts: () => false }))
  }

  #leftMs(): number {
    return Math.ceil(this.#forwarding.deadlineMs - this.#context.clock.monotonic())
  }
}

function toError(
  outcome: Outcome,
  target: string,
  { timeoutMs, onlyStamp }: KeyWrite
): AnnealError {
  if (outcome.kind === 'failure' && outcome.code !== 'epoch') {
    return new AnnealError(outcome.code, outcome.message, decodeDetails(outcome.details))
  }
  const reason = reasonOf(outcome)
  // The link's queue was full, so the request was never sent.
  if (reason === 'overloaded') return startedTooLate(target)
  const what = reason === 'lost' ? 'disconnected' : `did not answer within ${timeoutMs} ms`
  const effect = onlyStamp ? 'nothing was written; retry' : unknownOutcome
  const error = new AnnealError('timeout', `the coordinator, node ${target}, ${what}: ${effect}`)
  return onlyStamp ? notStored(error) : error
}
