import { AnnealError } from '../../../core/errors.ts'
import { smallMessageBytesMax } from '../../../core/limits.ts'
import type { Deadline } from '../../../core/tick.ts'
import { noteWait, type Trace, traceDisk } from '../../../core/trace.ts'
import { isMetBy } from '../../../ring/quorum.ts'
import type { Ring } from '../../../ring/ring.ts'
import { bucketDropped, bucketNameOf, modeOf } from '../../../storage/rows/stored-bucket.ts'
import { decodeDetails } from '../../peers/codec/failure-details.ts'
import type { Receiver, ReplicateRequest } from '../../peers/codec/frames.ts'
import { Cancellation, type Outcome } from '../../peers/peer-link.ts'
import { replicaReceiver } from '../../peers/regions/relay-protocol.ts'
import type { Hold } from '../../process/fair-share.ts'
import type { StagedWrite } from '../../replica/local-replica.ts'
import { type CoordinatorContext, epochRetriesMax } from '../coordinator-context.ts'
import { reasonOf } from '../peer-outcome.ts'
import { quorumOf, shortfall } from '../quorum.ts'
import { writeUnavailable } from '../quorum-errors.ts'
import { Fallbacks } from '../sloppy-quorum.ts'
import type { KeyWrite, WriteResult, WriteRoute } from './key-write.ts'
import { unknownOutcome } from './write-errors.ts'
import { type WriteDecision, WriteTally } from './write-tally.ts'

/**
 * - `replicating`: the client waits. A fallback may take the place of a replica that fails.
 * - `answered`: the client has its result. A replica that fails now gets a hint on this node.
 */
type WriteState = 'replicating' | 'answered'

/** The history of a replica that did not acknowledge at the first attempt. */
interface Retries {
  /** The number of times that the write was sent to it again after a ring epoch mismatch. At most `epochRetriesMax`. */
  epochs: number
  /** The number of fallbacks that were tried for it. At most `fallbacksTriedMax`. */
  fallbacks: number
  /** The replica's own last response, never a fallback's. */
  failure?: Outcome
}

const fallbacksTriedMax = 2

/** Replicates one write that its coordinator has staged, and leaves hints for replicas that miss it. */
export class ReplicatedWrite {
  readonly #context: CoordinatorContext
  readonly #write: Omit<KeyWrite, 'wantedMs' | 'stillWanted' | 'notAfterMs' | 'memory' | 'trace'>
  /** Dropped with the answer. It leads to the client's whole request, which must not stay in memory for the last replica. */
  #trace: Trace | undefined
  readonly #route: WriteRoute
  readonly #staged: StagedWrite
  /** Covers the object until `#pending` reaches 0. */
  readonly #memory: Hold
  /** Gives up on the slow replicas if memory is short after the answer. They get hints instead. */
  readonly #cancellation: Cancellation | undefined
  /** The ring whose acknowledgements `#tally` counts. `#restartIfOutdated` replaces both. */
  #ring: Ring
  #tally: WriteTally
  readonly #deadlineMs: number
  /** One object for all replicas, so that it is encoded once. */
  readonly #replicate: ReplicateRequest
  /** Settled exactly when the state is `answered`. */
  readonly #result = Promise.withResolvers<WriteResult>()
  /** Runs while `replicating`. Peer requests time out by themselves; the local disk does not. */
  readonly #timer: Deadline
  /** Changes once, in `#advance`. */
  #state: WriteState = 'replicating'
  /**
   * Unfinished steps that may still create a hint, starting with the local write. While it is above
   * 0, this node's watermark reports stay below the write's dot. It reaches 0 once.
   */
  #pending = 1
  /** The fallbacks of the current ring that this write has not tried. Null until one is needed. */
  #unused: Fallbacks | null
  /** Null until a replica fails or is down. */
  #retries: Map<string, Retries> | null = null
  /** A node has refused the write because it knows a later generation of the bucket. */
  #isDropped = false

  constructor(
    context: CoordinatorContext,
    write: KeyWrite,
    route: WriteRoute,
    staged: StagedWrite,
    memory: Hold
  ) {
    const { key, change, w, localRegion, sloppy, returnObject, timeoutMs } = write
    this.#context = context
    this.#write = { key, change, w, localRegion, sloppy, returnObject, timeoutMs }
    this.#trace = write.trace
    this.#route = route
    this.#staged = staged
    this.#memory = memory
    this.#cancellation = memory.amount > 0 ? new Cancellation() : undefined
    this.#ring = route.ring
    this.#tally = new WriteTally(route.replicas, route.quorum)
    this.#deadlineMs = context.clock.monotonic() + timeoutMs
    this.#replicate = {
      kind: 'replicate',
      bucket: key.bucket,
      key: key.key,
      object: staged.object,
      synced: false,
      sender: ''
    }
    this.#timer = context.tick.deadline(() => this.#advance('timeout'), timeoutMs)
    this.#unused = route.handoff?.unused ?? null
  }

  get result(): Promise<WriteResult> {
    return this.#result.promise
  }

  start(): this {
    const { replicas, handoff } = this.#route
    const tally = this.#tally
    this.#context.remoteHints.beginWrite(this.#staged.result.version.dot)
    traceDisk(this.#trace, this.#staged.durable).then(
      () => this.#onLocalWrite(tally, 'acknowledged'),
      () => this.#onLocalWrite(tally, 'failed')
    )
    const receivers = this.#pendingReplicas()
    for (const replica of replicas) {
      const fallback = handoff?.fallbacks.get(replica)
      if (fallback !== undefined) receivers.push({ node: fallback, hintFor: replica })
      else if (!handoff?.down.includes(replica)) receivers.push(replicaReceiver(replica))
      else if (replica !== handoff.own) this.#advance(this.#tally.add(replica, 'failed'))
    }
    if (handoff === null) this.#send(receivers, this.#write.timeoutMs)
    else this.#sendWithHints(receivers)
    return this
  }

  #onLocalWrite(tally: WriteTally, answer: 'acknowledged' | 'failed'): void {
    const { selfId } = this.#context
    const own = this.#route.handoff?.own ?? null
    this.#finishStep()
    noteWait(this.#trace, selfId)
    if (tally !== this.#tally) return
    if (!this.#route.asFallback) this.#advance(this.#tally.add(selfId, answer))
    else if (answer === 'acknowledged') {
      this.#advance(this.#tally.addCoordinatorHints())
      if (own !== null) this.#advance(this.#tally.addFallback(own, selfId))
    } else if (own !== null) this.#advance(this.#tally.add(own, answer))
  }

  /** Sends the object to the receivers. The write stays in flight until each has an outcome, even behind a relay. */
  #send(all: readonly Receiver[], timeoutMs = this.#leftMs()): void {
    const receivers = all.filter(({ node }) => node !== this.#context.selfId)
    const tally = this.#tally
    this.#pending += receivers.length
    this.#context.relays.send(receivers, {
      write: this.#replicate,
      cause: 'write',
      channel: this.#staged.object.length > smallMessageBytesMax ? 'bulk' : 'small',
      timeoutMs,
      pace: this.#waitsForOtherRegions() ? 'awaited' : 'batched',
      spare: this.#spareAmong(receivers),
      cancellation: this.#cancellation,
      trace: this.#trace,
      onOutcome: ({ node, hintFor }, outcome) => {
        noteWait(this.#trace, node)
        if (hintFor !== '') this.#onFallback(tally, hintFor, node, outcome)
        else if (tally === this.#tally && tally.replicas.includes(node))
          this.#onReplica(node, outcome)
        this.#finishStep()
      }
    })
  }

  #spareAmong(receivers: readonly Receiver[]): string | null {
    const tally = this.#tally
    return this.#context.spares.among(
      receivers.map(({ node }) => node),
      (isPrompt) => isMetBy(tally.quorum, (id) => isPrompt(id) && tally.mayCount(id))
    )
  }

  #waitsForOtherRegions(): boolean {
    if (this.#state === 'answered') return false
    const { cluster } = this.#context
    const tally = this.#tally
    return !isMetBy(tally.quorum, (id) => !cluster.isFar(id) && tally.mayCount(id))
  }

  #onReplica(replica: string, outcome: Outcome): void {
    if (outcome.kind === 'acknowledged') {
      this.#context.local.quarantine(this.#write.key, outcome.quarantined)
      return this.#advance(this.#tally.add(replica, 'acknowledged'))
    }
    const retries = this.#retriesOf(replica)
    retries.failure = outcome
    if (this.#restartIfOutdated()) return
    if (reasonOf(outcome) === 'epoch' && retries.epochs < epochRetriesMax) {
      retries.epochs++
      this.#resendAfterGossip(replica)
    } else this.#handOff(replica, outcome)
  }

  /**
   * Returns the replicas that are still being filled. They get no hints, because the sessions that complete their
   * layout bring the writes that they miss.
   */
  #pendingReplicas(): Receiver[] {
    if (this.#ring.filling === null) return []
    const { partitionOf, peers } = this.#context
    const pending = this.#ring.pending(partitionOf(this.#write.key))
    return pending.filter((id) => peers.accepts(id, this.#route.kind)).map(replicaReceiver)
  }

  /** After a ring epoch mismatch, either the replica or this node learns of a newer ring. */
  #resendAfterGossip(replica: string): void {
    const tally = this.#tally
    this.#pending++
    this.#context.peers.gossipMetadata(replica, this.#leftMs(), () => {
      if (tally === this.#tally && !this.#restartIfOutdated())
        this.#send([replicaReceiver(replica)])
      this.#finishStep()
    })
  }

  /**
   * Replicates the merged object again if the ring has changed, and returns whether it has. No request may be sent for
   * an outdated tally, because acknowledgements of two epochs make no quorum.
   */
  #restartIfOutdated(): boolean {
    const { cluster, selfId, local, partitionOf } = this.#context
    const { key, w, localRegion } = this.#write
    if (cluster.ring === this.#ring) return false
    this.#ring = cluster.ring
    const partition = partitionOf(key)
    const replicas = this.#ring.replicas(partition)
    const quorum = quorumOf(this.#context, w, partition, replicas, localRegion)
    const tally = new WriteTally(replicas, quorum)
    this.#tally = tally
    this.#unused = null
    this.#retries = null
    const { generations } = cluster
    const storeHere = async () => {
      await this.#staged.durable
      if (!replicas.includes(selfId)) return tally.addCoordinatorHints()
      const isStored = await local.tryReceive(key, this.#staged.result.versions)
      const isOpen =
        !generations.isDropped(key.bucket) && !generations.isFenced(key.bucket, 'confirmations')
      return tally.add(
        selfId,
        isStored && isOpen && cluster.ring === this.#ring ? 'acknowledged' : 'failed'
      )
    }
    storeHere().then(
      (decision) => tally === this.#tally && this.#advance(decision),
      () => this.#advance('failed')
    )
    this.#send([...replicas.map(replicaReceiver), ...this.#pendingReplicas()])
    return true
  }

  /** Leaves a hint for a replica that missed the write: on a fallback if possible, otherwise here. */
  #handOff(replica: string, outcome: Outcome): void {
    const { hints } = this.#context
    const reason = reasonOf(outcome)
    if (reason === 'bucket_dropped') {
      // A fallback that has not heard of the drop would confirm a write that is already lost.
      this.#isDropped = true
      return this.#advance('failed')
    }
    if (hints !== null && reason !== 'bad_request') {
      const fallback = this.#nextFallback(replica, reason)
      if (fallback !== null) return this.#sendWithHints([{ node: fallback, hintFor: replica }])
      hints.keep(replica, this.#write.key, this.#staged.result.versions)
    }
    this.#advance(this.#tally.add(replica, reason === 'timeout' ? 'timeout' : 'failed'))
  }

  #nextFallback(replica: string, reason: string | null): string | null {
    const { key, sloppy } = this.#write
    const { acceptsWrites } = this.#route
    if (this.#state === 'answered' || !sloppy || reason === 'timeout') return null
    const tried = this.#retriesOf(replica).fallbacks
    // Reads still ask a replica that is only full or overloaded, and would not ask its fallback.
    const servesReads = tried === 0 && (reason === 'disk_full' || reason === 'overloaded')
    if (servesReads || tried >= fallbacksTriedMax) return null
    // After a ring change this node may be next in line, but it keeps its hints without a request.
    const isOther = (id: string) => id !== this.#context.selfId && acceptsWrites(id)
    this.#unused ??= Fallbacks.of(this.#context, key, isOther)
    return this.#unused.take(replica)
  }

  /**
   * Sends hints once the local copy is durable. Otherwise a crash could leave the write only in a
   * hint that no report accounts for. The watermark would pass it, and it would be quarantined.
   * Replicas in other regions wait with a hint that goes there, so that the object crosses once.
   */
  #sendWithHints(receivers: readonly Receiver[]): void {
    const { cluster } = this.#context
    const tally = this.#tally
    const hints = receivers.filter(({ hintFor }) => hintFor !== '')
    const hasFarHint = hints.some(({ node }) => cluster.isFar(node))
    const waits = (one: Receiver) => hints.includes(one) || (hasFarHint && cluster.isFar(one.node))
    const delayed: readonly Receiver[] = receivers.filter(waits)
    for (const { hintFor } of hints) this.#retriesOf(hintFor).fallbacks++
    this.#send(receivers.filter((one) => !waits(one)))
    if (delayed.length === 0) return
    this.#pending++
    void this.#staged.durable
      .then(
        () => {
          if (tally === this.#tally && !this.#restartIfOutdated()) this.#send(delayed)
        },
        () => {
          for (const { node, hintFor } of delayed)
            this.#advance(this.#tally.add(hintFor || node, 'failed'))
        }
      )
      .then(() => this.#finishStep())
  }

  #onFallback(tally: WriteTally, target: string, fallback: string, outcome: Outcome): void {
    const { remoteHints, partitionOf, cluster } = this.#context
    // In another region, a relay that failed may have passed the hint on before the attempt that is reported here.
    const mayHaveHint =
      outcome.kind === 'acknowledged' || reasonOf(outcome) === 'timeout' || cluster.isFar(fallback)
    if (mayHaveHint) {
      remoteHints.noteHint(fallback, partitionOf(this.#write.key), this.#staged.result.version.dot)
    }
    if (tally !== this.#tally) return
    if (outcome.kind === 'acknowledged') this.#advance(tally.addFallback(target, fallback))
    else if (!this.#restartIfOutdated()) this.#handOff(target, outcome)
  }

  #finishStep(): void {
    if (--this.#pending > 0) return
    this.#memory.release()
    this.#context.remoteHints.endWrite(this.#staged.result.version.dot)
  }

  #leftMs(): number {
    return this.#deadlineMs - this.#context.clock.monotonic()
  }

  #retriesOf(replica: string): Retries {
    this.#retries ??= new Map()
    const retries = this.#retries.get(replica) ?? { epochs: 0, fallbacks: 0 }
    this.#retries.set(replica, retries)
    return retries
  }

  #advance(decision: WriteDecision): void {
    if (decision === 'wait' || this.#state === 'answered') return
    if (decision !== 'acknowledged')
      noteWait(
        this.#trace,
        this.#tally.replicas.filter((id) => !this.#tally.counts(id))
      )
    this.#state = 'answered'
    this.#trace = undefined
    this.#timer.cancel()
    if (this.#memory.amount > 0) this.#memory.waitForClient(() => this.#cancellation?.cancel())
    if (decision !== 'acknowledged') return this.#result.reject(this.#explain(decision))
    const { context, headsOnly, contextTimeMs, version, versions } = this.#staged.result
    const result = {
      context,
      headsOnly,
      contextTimeMs,
      contentHash: version.contentHash,
      expiresAtMs: version.expiresAtMs,
      coordinator: this.#context.selfId,
      answered: this.#tally.acknowledged,
      asked: this.#tally.replicas.length,
      hinted: this.#tally.hinted,
      versions: this.#write.returnObject ? versions : null
    }
    // The client's next write may go through a node that has not seen this one. Only a later clock reading lets it win.
    const { clock, tick } = this.#context
    const resolveWhenPast = () => {
      const isPresent = clock.now() === Math.floor(version.timeMs)
      if (isPresent && this.#leftMs() > 0) tick.deadline(resolveWhenPast, 1)
      else this.#result.resolve(result)
    }
    const { key, change } = this.#write
    const setsRegister = change.group?.patches.some(({ operations }) =>
      operations.some(({ op }) => op === 'set')
    )
    if (modeOf(key) === 'lww' || setsRegister) resolveWhenPast()
    else this.#result.resolve(result)
  }

  #explain(decision: 'failed' | 'timeout'): AnnealError {
    if (this.#isDropped) return bucketDropped(bucketNameOf(this.#write.key.bucket))
    const { kind } = this.#route
    const { replicas, quorum } = this.#tally
    const numbers = shortfall(quorum, this.#tally.counts)
    if (decision === 'timeout') {
      const message = `only ${numbers.answered} of the ${numbers.needed} replicas that the write needs confirmed it within ${this.#write.timeoutMs} ms: ${unknownOutcome}`
      return new AnnealError('timeout', message, { ...numbers })
    }
    const busy = replicas.filter((id) => reasonOf(this.#retriesOf(id).failure) === 'overloaded')
    if (busy.length > 0) {
      const message = `the write needs ${numbers.needed} replicas (overloaded: ${busy.join(', ')}): it is not confirmed, but may still take effect; retry in a second`
      return new AnnealError('overloaded', message, { ...numbers })
    }
    const diskRefusalOf = (id: string) => {
      const { failure } = this.#retriesOf(id)
      const isFull = failure?.kind === 'failure' && failure.code === 'disk_full'
      return isFull ? decodeDetails(failure.details) : undefined
    }
    const counts = (id: string) => this.#tally.mayCount(id)
    const failed = { kind, replicas, quorum, counts, numbers, diskRefusalOf }
    return writeUnavailable(this.#context, failed)
  }
}
