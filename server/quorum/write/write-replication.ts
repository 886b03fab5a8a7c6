import { assert } from '../../../core/assert.ts'
import { AnnealError } from '../../../core/errors.ts'
import { smallMessageBytesMax } from '../../../core/limits.ts'
import { noteWait, type Trace, traceDisk } from '../../../core/trace.ts'
import type { Deadline, Settler } from '../../../core/waiting.ts'
import { amount } from '../../../core/wording.ts'
import { isMetBy, type Quorum } from '../../../ring/quorum.ts'
import type { Ring } from '../../../ring/ring.ts'
import type { Patch } from '../../../storage/documents/patch.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { bucketDropped, bucketNameOf, modeOf } from '../../../storage/rows/stored-bucket.ts'
import { checksumOfLarge } from '../../../storage/versions/object-codec.ts'
import { kindOfWrite, type WriteKind } from '../../../storage/versions/write-kind.ts'
import { decodeDetails } from '../../peers/failure-details.ts'
import type { Receiver } from '../../peers/requests.ts'
import { Cancellation, type SentOutcome } from '../../peers/requests.ts'
import type { Hold } from '../../process/fair-share.ts'
import type { RequestDeadline } from '../../process/request-record.ts'
import type { StagedWrite } from '../../replica/local-replica.ts'
import { majorityWaitMs } from '../available-quorum.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { failureReasonOf } from '../peer-outcome.ts'
import { quorumOf, shortfall } from '../quorum.ts'
import { writeUnavailable } from '../quorum-errors.ts'
import { type FallbackPlan, Fallbacks } from '../sloppy-quorum.ts'
import type { CoordinatorRole, KeyWrite, WriteResult, WriteTerms } from './key-write.ts'
import { noActions, QuorumWrite, type WriteAction, type WriteSetup } from './quorum-write.ts'
import { unknownOutcome } from './write-errors.ts'

/** The targets of a write, chosen before anything is stored. */
export interface WriteRoute {
  readonly ring: Ring
  readonly replicas: readonly string[]
  readonly quorum: Quorum
  readonly role: CoordinatorRole
  /** Null if the write starts without hints: all replicas accept it, or hinted handoff is off. */
  readonly handoff: FallbackPlan | null
}

/** The replication on one ring. */
interface Attempt {
  readonly route: WriteRoute
  readonly machine: QuorumWrite
  /** The last failure of each replica itself, never that of a fallback. Null until one has failed. */
  failures: Map<string, SentOutcome> | null
  /** Why the latest fallback that has failed did not take its hint. */
  fallbackRefusal: string | null
  /** Null until a fallback is needed. */
  unused: Fallbacks | null
}

/**
 * Replicates one write that its coordinator has staged: it carries out the actions of a `QuorumWrite`, and gives it their
 * outcomes. The client waits only for the quorum. The replication goes on until every replica has the write or a hint, and
 * starts again if the ring changes. It keeps nothing of the client's request for the last replica.
 */
export class WriteReplication {
  readonly #context: CoordinatorContext
  readonly #key: ObjectKey
  readonly #terms: WriteTerms
  readonly #kind: WriteKind
  readonly #deadline: RequestDeadline
  readonly #staged: StagedWrite
  readonly #memory: Hold
  /** Gives up on the slow replicas of a large object if memory is short after the answer. They get hints instead. */
  readonly #cancellation: Cancellation | undefined
  /**
   * Gets the result when W nodes have stored the write. After an error, the write may still take effect.
   *
   * Errors: `timeout`, `quorum_unavailable`, `overloaded`, `disk_full`, `bucket_dropped`.
   */
  readonly #outcome: Settler<WriteResult>
  /** Whether timestamps decide the conflicts of the write. */
  readonly #isDecidedByTime: boolean
  readonly #startedMs: number
  #trace: Trace | undefined
  /** Only this attempt counts, because acknowledgements from two ring epochs do not form a quorum. */
  #attempt: Attempt
  /** Null unless the client waits, and the quorum has yet to be decided. */
  #alarm: Deadline | null
  /** A write with the quorum `available` has stopped waiting for a majority. */
  #hasSettled = false
  /** The number of waits, in all attempts, after which the write may still become a hint. */
  #openWaits = 0

  /** Call this and `start` without an `await` after the write was staged. The replication releases `memory` when it ends. */
  constructor(
    context: CoordinatorContext,
    { key, change, terms, request, wantedMs, confirmation }: KeyWrite,
    route: WriteRoute,
    staged: StagedWrite,
    memory: Hold,
    outcome: Settler<WriteResult>
  ) {
    assert(route.ring === context.cluster.ring, 'a write is routed, staged and sent on one ring')
    this.#context = context
    this.#key = key
    this.#terms = terms
    this.#kind = kindOfWrite(change)
    this.#deadline = request.deadline
    this.#staged = staged
    this.#memory = memory
    this.#outcome = outcome
    this.#isDecidedByTime =
      change.kind === 'patch' ? change.group.patches.some(hasSet) : modeOf(key) === 'lww'
    this.#cancellation = memory.amount > 0 ? new Cancellation() : undefined
    this.#startedMs = context.clock.monotonic()
    this.#trace = request.trace
    void traceDisk(request.trace, staged.durable)
    // While the write may still become a hint, this node's watermark reports stay below its dot.
    context.remoteHints.beginWrite(staged.result.version.dot)
    // A patch without a confirmation has already waited for its peers in vain.
    const waitedMs = confirmation === null ? this.#startedMs - wantedMs : 0
    this.#alarm =
      terms.w === 'available'
        ? context.deadlines.deadline(
            () => this.#settle(),
            Math.max(0, majorityWaitMs(request.deadline) - waitedMs)
          )
        : this.#planExpiry()
    this.#attempt = this.#newAttempt(route, route.role === 'replica' ? 'row' : 'elsewhere')
  }

  #newAttempt(route: WriteRoute, ownCopy: WriteSetup['ownCopy']): Attempt {
    const { selfId, cluster } = this.#context
    const { ring, replicas, quorum, handoff } = route
    const machine = new QuorumWrite({
      selfId,
      replicas,
      quorum,
      mayLower: this.#terms.w === 'available',
      ownCopy,
      handoff,
      pending: ring.filling === null ? [] : this.#fillingOn(ring),
      isFar: cluster.isFar,
      takeFallback: (replica) => this.#takeFallback(replica)
    })
    return {
      route,
      machine,
      failures: null,
      fallbackRefusal: null,
      unused: handoff?.unused ?? null
    }
  }

  #fillingOn(ring: Ring): string[] {
    const { health, partitionOf } = this.#context
    return ring.pending(partitionOf(this.#key)).filter((id) => health.accepts(id, this.#kind))
  }

  start(): void {
    const attempt = this.#attempt
    this.#openWaits++
    this.#staged.durable.then(
      () => this.#onDisk(attempt, 'durable'),
      () => this.#onDisk(attempt, 'lost')
    )
    this.#perform(attempt, attempt.machine.start())
  }

  #onDisk(attempt: Attempt, state: 'durable' | 'lost'): void {
    this.#noteWait(this.#context.selfId, this.#startedMs)
    this.#endWait(attempt, attempt.machine.stagedCopyIs(state))
  }

  /** Starts again on the current ring. On that, this node may have become a replica, or ceased to be one. */
  #restart(): void {
    const context = this.#context
    const { ring } = context.cluster
    const { w, localRegion } = this.#terms
    const partition = context.partitionOf(this.#key)
    const replicas = ring.replicas(partition)
    const quorum = quorumOf(context, w, partition, localRegion)
    const role = replicas.includes(context.selfId) ? 'replica' : 'fallback'
    const route = { ring, replicas, quorum, role, handoff: null } as const
    this.#attempt = this.#newAttempt(route, role === 'replica' ? 'earlier ring' : 'elsewhere')
    if (this.#hasSettled) this.#attempt.machine.settle()
    this.start()
  }

  /** Ends a wait, and carries out the actions with which the machine has answered it, unless a later attempt has replaced it. */
  #endWait(attempt: Attempt, actions: readonly WriteAction[] = noActions): void {
    if (attempt === this.#attempt) this.#perform(attempt, actions)
    this.#openWaits--
    if (this.#openWaits > 0) return
    this.#memory.release()
    this.#context.remoteHints.endWrite(this.#staged.result.version.dot)
  }

  /** Carries out the actions of the machine, and answers the client once it has decided. */
  #perform(attempt: Attempt, actions: readonly WriteAction[]): void {
    // An attempt whose ring has changed still counts its acknowledgements, but sends nothing more.
    if (actions.length > 0 && this.#isOutdated(attempt)) return this.#restart()
    for (const action of actions) {
      if (action.kind === 'send') this.#send(attempt, action.receivers)
      else if (action.kind === 'storeHere') void this.#storeHere(attempt)
      else if (action.kind === 'keepHint') this.#keepHint(action.replica)
      else this.#mergeMetadata(attempt, action.replica)
    }
    if (attempt.machine.decision !== 'wait' && this.#alarm !== null) this.#answer(attempt)
  }

  #isOutdated({ route }: Attempt): boolean {
    return route.ring !== this.#context.cluster.ring
  }

  /** Sends at once what the client waits for, and lets the rest cross to other regions in batches. */
  #send(attempt: Attempt, receivers: readonly Receiver[]): void {
    const { relays, cluster, clock } = this.#context
    const { object } = this.#staged
    const { bucket, key } = this.#key
    const isNear = (id: string) => !cluster.isFar(id) && attempt.machine.mayCount(id)
    const needsOtherRegions = this.#alarm !== null && !isMetBy(attempt.route.quorum, isNear)
    this.#openWaits += receivers.length
    const sentMs = clock.monotonic()
    const checksum = checksumOfLarge(object)
    relays.send(receivers, {
      write: { kind: 'replicate', bucket, key, object, checksum, isHint: false, sender: '' },
      cause: 'write',
      channel: object.length > smallMessageBytesMax ? 'bulk' : 'small',
      timeoutMs: this.#deadline.leftMs,
      pace: needsOtherRegions ? 'awaited' : 'batched',
      cancellation: this.#cancellation,
      trace: this.#trace,
      onOutcome: (receiver, outcome) => {
        this.#noteWait(receiver.node, sentMs)
        this.#onOutcome(attempt, receiver, outcome)
      }
    })
  }

  #onOutcome(attempt: Attempt, receiver: Receiver, outcome: SentOutcome): void {
    const { node, hintFor } = receiver
    const { machine, route } = attempt
    const isReplica = hintFor === '' && route.replicas.includes(node)
    if (hintFor !== '') this.#noteRemoteHint(node, outcome)
    if (hintFor !== '' && outcome.kind === 'failure') attempt.fallbackRefusal = outcome.message
    if (isReplica && outcome.kind === 'acknowledged')
      this.#context.local.quarantine(this.#key, outcome.quarantined)
    else if (isReplica) attempt.failures = new Map(attempt.failures).set(node, outcome)
    if (attempt !== this.#attempt) return this.#endWait(attempt)
    if (outcome.kind === 'acknowledged') machine.acknowledge(receiver)
    else if (!this.#isOutdated(attempt))
      return this.#endWait(attempt, machine.fail(receiver, failureReasonOf(outcome)))
    else if (isReplica || hintFor !== '') this.#restart()
    this.#endWait(attempt)
  }

  /** Keeps this node's watermark reports below the write for as long as the fallback may hold a hint of it. */
  #noteRemoteHint(fallback: string, outcome: SentOutcome): void {
    const { remoteHints, partitionOf, cluster } = this.#context
    // In another region, a relay that failed may have passed the hint on before the attempt that is reported here.
    const mayHaveHint =
      outcome.kind === 'acknowledged' ||
      failureReasonOf(outcome) === 'timeout' ||
      cluster.isFar(fallback)
    if (mayHaveHint)
      remoteHints.noteHint(fallback, partitionOf(this.#key), this.#staged.result.version.dot)
  }

  #takeFallback(replica: string): string | null {
    const context = this.#context
    const { selfId, health, hints, partitionOf } = context
    if (hints === null || !this.#terms.sloppy || this.#alarm === null) return null
    // After a ring change this node may be next in line, but it keeps its hints without a request.
    const isEligible = (id: string) => id !== selfId && health.accepts(id, this.#kind)
    this.#attempt.unused ??= Fallbacks.of(context, partitionOf(this.#key), isEligible)
    return this.#attempt.unused.take(replica)
  }

  #keepHint(replica: string): void {
    const { hints, marks, partitionOf } = this.#context
    const { versions } = this.#staged.result
    if (hints === null) marks.noteUnhinted(partitionOf(this.#key), replica, versions)
    else hints.keep(replica, this.#key, versions)
  }

  #mergeMetadata(attempt: Attempt, replica: string): void {
    this.#openWaits++
    this.#context.peers.gossipMetadata(replica, this.#deadline.leftMs, () =>
      this.#endWait(attempt, attempt.machine.resend(replica))
    )
  }

  async #storeHere(attempt: Attempt): Promise<void> {
    const { local, cluster } = this.#context
    const { bucket } = this.#key
    this.#openWaits++
    const isStored = await local.tryReceive(this.#key, this.#staged.result.versions)
    const { generations } = cluster
    const isOpen = !generations.isDropped(bucket) && !generations.isFenced(bucket, 'confirmations')
    const counts = isStored && isOpen && !this.#isOutdated(attempt)
    attempt.machine.storedHere(counts ? 'acknowledged' : 'failed')
    this.#endWait(attempt)
  }

  #noteWait(nodes: string | readonly string[], sinceMs: number): void {
    noteWait(this.#trace, nodes, this.#context.clock.monotonic() - sinceMs)
  }

  /** Peer requests time out by themselves, but the local disk does not. */
  #planExpiry(): Deadline {
    return this.#context.deadlines.deadline(() => this.#expire(), this.#deadline.leftMs)
  }

  #settle(): void {
    this.#hasSettled = true
    this.#alarm = this.#planExpiry()
    this.#attempt.machine.settle()
    this.#perform(this.#attempt, noActions)
  }

  #expire(): void {
    this.#attempt.machine.expire()
    this.#answer(this.#attempt)
  }

  #answer(attempt: Attempt): void {
    const { machine, route } = attempt
    this.#alarm?.cancel()
    this.#alarm = null
    if (machine.decision === 'acknowledged') this.#acknowledge(this.#resultOf(attempt))
    else {
      const missing = route.replicas.filter((id) => !machine.counts(id))
      this.#noteWait(missing, this.#startedMs)
      this.#outcome.reject(this.#missedQuorum(attempt))
    }
    this.#trace = undefined
    if (this.#memory.amount > 0) this.#memory.waitForClient(() => this.#cancellation?.cancel())
  }

  /**
   * Waits until the clock has passed the timestamp of the write. The client's next write may go through a node that has not seen
   * this one, and it wins only with a later reading of the clock.
   */
  #acknowledge(result: WriteResult): void {
    const { clock, deadlines } = this.#context
    const { timeMs } = this.#staged.result.version
    if (this.#isDecidedByTime && clock.now() === Math.floor(timeMs) && this.#deadline.leftMs > 0)
      deadlines.deadline(() => this.#acknowledge(result), 1)
    else this.#outcome.resolve(result)
  }

  #resultOf({ machine, route }: Attempt): WriteResult {
    const { version, versions, context, headsOnly, contextTimeMs } = this.#staged.result
    return {
      asked: route.replicas.length,
      answered: machine.acknowledged,
      hinted: machine.hinted,
      isMinority: machine.isMinority,
      context,
      headsOnly,
      contextTimeMs,
      contentHash: version.contentHash,
      expiresAtMs: version.expiresAtMs,
      coordinator: this.#context.selfId,
      versions: this.#terms.returnObject ? versions : null
    }
  }

  #missedQuorum({ machine, route, failures, fallbackRefusal }: Attempt): AnnealError {
    const { replicas } = route
    const { quorum } = machine
    if (machine.decision === 'dropped') return bucketDropped(bucketNameOf(this.#key.bucket))
    const numbers = shortfall(quorum, machine.counts)
    if (machine.decision === 'timeout') {
      const message = `only ${numbers.answered} of the ${amount(numbers.needed, 'replica')} that the write needs confirmed it within ${this.#deadline.timeoutMs} ms: ${unknownOutcome}`
      return new AnnealError('timeout', message, numbers)
    }
    const busy = replicas.filter((id) => failureReasonOf(failures?.get(id)) === 'overloaded')
    if (busy.length > 0) {
      const message = `the write needs ${numbers.needed} replicas (overloaded: ${busy.join(', ')}): ${unknownOutcome}`
      return new AnnealError('overloaded', message, numbers)
    }
    const diskRefusalOf = (id: string) => {
      const failure = failures?.get(id)
      const isFull = failure?.kind === 'failure' && failure.code === 'disk_full'
      return isFull ? decodeDetails(failure.details) : undefined
    }
    const counts = machine.mayCount
    const failed = { kind: this.#kind, replicas, quorum, counts, numbers, diskRefusalOf }
    return writeUnavailable(this.#context, { ...failed, fallbackRefusal })
  }
}

function hasSet({ operations }: Patch): boolean {
  return operations.some(({ op }) => op === 'set')
}
