import { equalBytes, noBytes } from '../../../core/bytes.ts'
import { mark } from '../../../core/coverage-marks.ts'
import { AnnealError } from '../../../core/errors.ts'
import type { Deadline } from '../../../core/tick.ts'
import type { Conclusions } from '../../../repair/ingest/resurrection-rule.ts'
import type { ReadRepair } from '../../../repair/read-repair.ts'
import { isMetBy, type ReplicaFilter } from '../../../ring/quorum.ts'
import type { ObjectKey } from '../../../storage/rows/keys.ts'
import { modeOf } from '../../../storage/rows/stored-bucket.ts'
import {
  type ConflictMode,
  contextOf,
  hashObject,
  isLive,
  latestTimeOf,
  type Versions
} from '../../../storage/versions/version.ts'
import {
  type Dot,
  descends,
  formatDot,
  missingFrom
} from '../../../storage/versions/version-vector.ts'
import type { QuorumSpec } from '../../cluster/cluster-metadata.ts'
import type { Config } from '../../config/schema.ts'
import { type CoordinatorContext, epochRetriesMax } from '../coordinator-context.ts'
import type { ReplicaCounts } from '../quorum.ts'
import { quorumTimeout, quorumUnavailable, readOverloaded } from '../quorum-errors.ts'
import type { ClientContext } from '../signed-context.ts'
import { awaitHolder, maySkipHolder } from './hint-holders.ts'
import type { ReadClient } from './large-copies.ts'
import { NodeReads, ReadDeadline } from './node-reads.ts'
import { ReadPlan } from './read-plan.ts'
import { type ReadAnswer, ReadTally } from './read-tally.ts'
import type { ReplicaReader } from './replica-reader.ts'
import type { ResurrectionCheck, Suspect } from './resurrection-check.ts'

export interface ReadOptions extends ReadClient {
  readonly r: QuorumSpec
  readonly timeoutMs: number
  /** The client has chosen no timeout, so it grows with the size of the object. */
  readonly isDefaultTimeout?: boolean
  readonly sloppy: boolean
  /** A causal context that the result must cover. */
  readonly atLeast: ClientContext | null
  /** Counts damaged rows for the quorum, for a caller that wants the repair and not the result. */
  readonly countsDamaged?: boolean
}

export interface ReadResult extends ReplicaCounts {
  /** The merge of all answers, including tombstones. */
  readonly versions: Versions
  /** The quorum was met only with fallbacks, which lack the writes from before the outage. */
  readonly isSloppy: boolean
}

/** The parts that a read needs beside those of every coordinator. */
export interface ReadParts {
  readonly reader: ReplicaReader
  readonly resurrections: ResurrectionCheck
  readonly readRepair: ReadRepair
  readonly policy: Config['readRepair']
}

/**
 * - `collecting`: waits for a quorum of answers.
 * - `verifying`: has a quorum, and asks the replicas whether some versions were deleted. Returns to
 *   `collecting` if the rest is older than `atLeast`.
 * - `repairing`: has its result, and holds it back for a synchronous read repair.
 * - `answered`: the client has its result or error. Late answers still lead to read repair.
 * - `restarted`: a new operation took over after a ring epoch mismatch. Answers are ignored.
 */
type ReadState = 'collecting' | 'verifying' | 'repairing' | 'answered' | 'restarted'

const memoryRecheckMs = 250
const otherEpoch: ReadAnswer = { kind: 'epoch' }

/** Runs one quorum read on one ring: sends the requests and acts on the decisions of its tally. */
export class ReadOperation {
  readonly #context: CoordinatorContext
  readonly #parts: ReadParts
  /** The replicas that have answered although they have lost data. Null while there is none. */
  #lossy: string[] | null = null
  readonly #key: ObjectKey
  readonly #options: ReadOptions
  readonly #deadline: ReadDeadline
  readonly #nodes: NodeReads
  readonly #restarts: number
  readonly #mode: ConflictMode
  readonly #plan: ReadPlan
  readonly #tally: ReadTally
  /** Whether this read asks all replicas of its quorum's regions, in order to find stale ones. */
  readonly #asksAll: boolean
  /** Resolved or rejected exactly when the state is `answered` or `restarted`. */
  readonly #result = Promise.withResolvers<ReadResult>()
  /** `answered` and `restarted` are final. */
  #state: ReadState = 'collecting'
  /** At most one read per hint holder. It resolves with the holder's failure, or with null. */
  #hintReads: Map<string, Promise<ReadAnswer | null>> | null = null
  /**
   * The wait for each hint holder. It is like `#hintReads`, but also resolves with null once other nodes have answered
   * in place of a silent holder.
   */
  #holderWaits: Map<string, Promise<ReadAnswer | null>> | null = null
  /** The timer that asks one more replica. It is cancelled in the final states. */
  #speculation: Deadline | null = null
  /** The timeout of all waits except peer reads, which have their own. It is cancelled in the final states. */
  #timer: Deadline | null = null
  /** The peer checks' conclusions about suspects, by dot. Null while `collecting`. */
  #conclusions: Conclusions | null = null
  /** Delivers the result. Set only if `repairing` waits for the last answer. */
  #afterRepair: (() => void) | null = null
  /** The last object that read repair sent, and its receivers. None receives it twice. */
  #pushed: { readonly hash: Uint8Array; readonly replicas: readonly string[] } | null = null

  /** Errors: those of `ReadPlan`. */
  constructor(
    context: CoordinatorContext,
    parts: ReadParts,
    key: ObjectKey,
    options: ReadOptions,
    before?: ReadOperation
  ) {
    const { clock, random } = context
    const { policy } = parts
    this.#context = context
    this.#parts = parts
    this.#key = key
    this.#options = options
    const { timeoutMs, isDefaultTimeout = false } = options
    const deadline = before
      ? before.#deadline
      : new ReadDeadline(clock.monotonic(), timeoutMs, isDefaultTimeout)
    const fail = (thrown: unknown) => this.#fail(thrown)
    this.#deadline = deadline
    this.#nodes = new NodeReads(context, parts.reader, { key, deadline, client: options, fail })
    this.#restarts = before ? before.#restarts + 1 : 0
    this.#mode = modeOf(key)
    this.#plan = new ReadPlan(context, key, options.r, options.sloppy)
    const { replicas, quorum } = this.#plan
    this.#tally = new ReadTally(replicas, quorum, this.#mode, options.countsDamaged)
    this.#asksAll = policy.mode !== 'off' && random.fraction() < policy.probability
  }

  run(): Promise<ReadResult> {
    if (this.#asksAll && this.#parts.policy.mode === 'async') this.#nodes.spare = this.#plan.spare()
    this.#ask(this.#tally.start(this.#asksAll))
    return this.#result.promise
  }

  get #isUndecided(): boolean {
    return this.#state === 'collecting' || this.#state === 'verifying'
  }

  #ask(replicas: readonly string[]): void {
    const { selfId } = this.#context
    // The local row comes first, so that peers can compare theirs with its hash.
    if (replicas.includes(selfId)) this.#readWithHints(selfId)
    for (const replica of replicas) if (replica !== selfId) this.#readWithHints(replica)
    if (this.#state !== 'collecting' || this.#speculation !== null) return
    const { tick } = this.#context
    const { reader } = this.#parts
    this.#speculation = tick.deadline(() => this.#speculate(), reader.speculationDelayMs(replicas))
  }

  #askIfInTime(replicas: readonly string[]): void {
    if (this.#leftMs() > 0) this.#ask(replicas)
    else this.#failQuorum(true)
  }

  #speculate(): void {
    this.#speculation = null
    if (this.#state !== 'collecting') return
    // While this node is short of memory, one more copy would only add to the shortage.
    if (this.#nodes.waitsForMemory) {
      this.#speculation = this.#context.tick.deadline(() => this.#speculate(), memoryRecheckMs)
      return
    }
    // A fallback lacks the writes from before the outage, so it must not overtake a slow replica.
    const more = this.#tally.speculate((replica) => !this.#plan.hasFallback(replica))
    if (more.length === 0) return
    this.#context.metrics.speculations.inc()
    this.#ask(more)
  }

  /**
   * Reads a replica and the hints for it. A replica that missed writes counts only together with those hints. The
   * holders answer first, so a hint that is delivered in between is found on the replica.
   */
  #readWithHints(replica: string): void {
    const node = this.#plan.nodeFor(replica)
    // A fallback's answer already contains all its hints for the key.
    const holders = this.#plan.hintHolders?.get(replica)?.filter((id) => id !== node)
    if (holders === undefined) return this.#readReplica(replica)
    mark('a read asks the hint holders before a replica')
    this.#after(Promise.all(holders.map((id) => this.#awaitHolder(id, replica))), (failures) => {
      const failure = failures.find((answer) => answer !== null)
      if (failure === undefined) this.#readReplica(replica)
      else this.#count(replica, { kind: failure.kind === 'timeout' ? 'timeout' : 'failed' })
    })
  }

  #awaitHolder(holder: string, replica: string): Promise<ReadAnswer | null> {
    this.#holderWaits ??= new Map()
    const started = this.#holderWaits.get(holder)
    if (started !== undefined) return started
    const failure = this.#readHints(holder, replica)
    const hasAnswered = failure.then((answer) => answer === null)
    const askOthers = () => this.#readAllBut(holder)
    const waiting = awaitHolder(this.#context, holder, this.#leftMs(), hasAnswered, askOthers).then(
      (mayGoOn) => (mayGoOn ? null : failure)
    )
    this.#holderWaits.set(holder, waiting)
    return waiting
  }

  /** Adds the copies of all other replicas and holders to the result. Resolves with whether all have answered. */
  async #readAllBut(holder: string): Promise<boolean> {
    if (!this.#isUndecided) return false
    const readRow = (replica: string) =>
      new Promise<boolean>((resolve) =>
        this.#readNode(replica, false, (answer) => {
          if (answer.kind === 'versions') this.#tally.addHints(replica, answer)
          resolve(answer.kind === 'versions')
        })
      )
    const rows = this.#plan.replicas.filter((id) => id !== holder).map(readRow)
    const hints = [...(this.#plan.hintHolders ?? [])].flatMap(([replica, holders]) =>
      holders.filter((id) => id !== holder).map(async (id) => !(await this.#readHints(id, replica)))
    )
    return (await Promise.all([...rows, ...hints])).every(Boolean)
  }

  #readHints(holder: string, replica: string): Promise<ReadAnswer | null> {
    this.#hintReads ??= new Map()
    const started = this.#hintReads.get(holder)
    if (started !== undefined) return started
    const { promise, resolve } = Promise.withResolvers<ReadAnswer | null>()
    this.#hintReads.set(holder, promise)
    this.#readNode(holder, true, (answer) => {
      if (answer.kind === 'versions') this.#tally.addHints(replica, answer)
      resolve(answer.kind === 'versions' || maySkipHolder(answer.kind) ? null : answer)
    })
    return promise
  }

  #readReplica(replica: string): void {
    if (this.#nodes.waitsForOwnRow) {
      return this.#nodes.afterOwnRow(
        () => this.#state !== 'restarted' && this.#readReplica(replica)
      )
    }
    const { selfId, standings } = this.#context
    const node = this.#plan.nodeFor(replica)
    const onAnswer = (answer: ReadAnswer) => this.#onAnswer(replica, answer)
    // A node that has just started first learns from its peers whether its rows are behind.
    const startup = replica === selfId ? standings.startupWait(this.#key, null) : null
    if (startup === null && replica === selfId) this.#nodes.expectOwnRow()
    if (startup === null) return this.#readNode(node, node !== replica, onAnswer)
    this.#startTimer()
    this.#after(startup, () => this.#readNode(node, false, onAnswer))
  }

  #readNode(node: string, fallback: boolean, done: (answer: ReadAnswer) => void): void {
    this.#nodes.read(node, fallback, (given) => {
      // Answers from two ring epochs do not form a quorum.
      const answer = this.#context.cluster.ring === this.#plan.ring ? given : otherEpoch
      if (answer.kind === 'epoch' && this.#isUndecided && this.#restarts < epochRetriesMax) {
        this.#restart(node)
      } else if (this.#state !== 'restarted') done(answer)
    })
  }

  /** Merges cluster metadata with the peer, then reads again from the replicas of the new ring. */
  #restart(peer: string): void {
    const { peers, cluster } = this.#context
    this.#finish('restarted')
    const merged = new Promise<void>((done) => {
      if (cluster.ring === this.#plan.ring) peers.gossipMetadata(peer, this.#leftMs(), done)
      else done()
    })
    const readAgain = () =>
      new ReadOperation(this.#context, this.#parts, this.#key, this.#options, this).run()
    this.#result.resolve(merged.then(readAgain))
  }

  #onAnswer(replica: string, answer: ReadAnswer): void {
    if (this.#state === 'verifying') mark('an answer arrives during the peer check of a read')
    const { selfId, isUp, standings } = this.#context
    if (replica === selfId) this.#nodes.noteOwnRow(answer)
    if (
      answer.kind === 'versions' &&
      (replica === selfId ? standings.mayLackWrites(this.#key) : answer.mayLackWrites)
    )
      this.#lossy = [...(this.#lossy ?? []), replica]
    // A fallback is the last resort: any replica that is up knows more.
    const needsFallback =
      answer.kind === 'unreachable' && this.#isUndecided && !this.#tally.spares().some(isUp)
    if (needsFallback && this.#plan.assignFallback(replica)) this.#ask([replica])
    else this.#count(replica, answer)
  }

  #count(replica: string, answer: ReadAnswer): void {
    try {
      const decision = this.#tally.add(replica, answer, this.#plan.hasFallback(replica))
      const more = decision.kind === 'answer' && this.#reliesOnLossy() ? this.#tally.widen() : null
      if (more !== null) this.#askIfInTime(more)
      else if (decision.kind === 'answer') this.#onQuorum(decision.versions)
      else if (decision.kind === 'fail') this.#failQuorum(decision.timedOut)
      else if (decision.kind === 'ask') this.#askIfInTime(decision.replicas)
      this.#repairIfComplete()
    } catch (thrown) {
      // Two answers that are each valid may contradict each other, and then cannot be merged.
      this.#fail(thrown)
    }
  }

  /**
   * Whether the quorum counts a replica that has lost data, although another could take its place. A and B confirm a write,
   * A loses its disk, and A and C would answer "not found". A read of one replica promises no overlap anyway.
   */
  #reliesOnLossy(): boolean {
    const lossy = this.#lossy
    if (lossy === null || this.#tally.answered === 1) return false
    const { quorum } = this.#plan
    const answered = this.#tally.replicasWith('versions')
    const isMet = (counts: ReplicaFilter) =>
      isMetBy(quorum, (id) => counts(id) && !lossy.includes(id))
    return !isMet((id) => answered.includes(id)) && isMet(this.#context.isUp)
  }

  #onQuorum(versions: Versions, atLeast = this.#options.atLeast): void {
    if (!this.#isUndecided) return
    if (atLeast !== null && !this.#covers(versions, atLeast)) return this.#widen(versions, atLeast)
    if (this.#tally.differing().length === 0) return this.#respond(versions)
    const suspects = this.#suspects()
    if (!this.#needsPeerCheck(suspects)) return this.#respond(versions)
    mark('a read checks whether a version was deleted')
    this.#verify(this.#checkSuspects(suspects), () => {
      if (suspects.some(({ version }) => this.#conclusionOf(version.dot) === 'refuse')) {
        const message =
          'cannot tell whether a version of this key was deleted: a replica is unreachable or not ready; retry later'
        return this.#fail(new AnnealError('not_ready', message))
      }
      const kept = this.#tally.merged(({ dot }) => this.#conclusionOf(dot) !== 'quarantine')
      this.#onQuorum(kept, atLeast)
    })
  }

  /**
   * Whether the versions are at least as new as the client's context. In an `lww` bucket the timestamp decides, because
   * no context records the writes that lost.
   */
  #covers(versions: Versions, { context, timeMs }: ClientContext): boolean {
    if (descends(contextOf(versions), context)) return true
    return this.#mode === 'lww' && latestTimeOf(versions) >= timeMs
  }

  /** Asks one more replica. If none is left, the versions that the client saw may have been collected. */
  #widen(versions: Versions, { context }: ClientContext): void {
    const more = this.#tally.widen()
    if (more !== null) {
      this.#state = 'collecting'
      this.#conclusions = null
      return this.#askIfInTime(more)
    }
    const missing = missingFrom(contextOf(versions), context)
    const unexplained = missing.filter((dot) => this.#conclusionOf(dot) !== 'quarantine')
    this.#verify(this.#parts.resurrections.areDeleted(this.#key, unexplained), (areDeleted) => {
      if (areDeleted) return this.#onQuorum(versions, null)
      const message =
        'no reachable replica is as new as the given Causal-Context: retry, or read without it'
      this.#fail(new AnnealError('stale', message))
    })
  }

  /** Finds the versions that one node returned and a replica may have deleted. */
  #suspects(): readonly Suspect[] {
    const { selfId, ingest } = this.#context
    const { resurrections } = this.#parts
    const copies = this.#tally.differing().map(({ replica, answer, isHint }) => {
      const own = replica === selfId ? ingest.watermarkName(this.#key) : noBytes
      const { versions } = answer
      return { replica, versions, watermark: isHint ? noBytes : (answer.watermark ?? own) }
    })
    return resurrections.find(copies, this.#mode)
  }

  /**
   * Whether the suspects can change the result. A suspect tombstone can do so only in an `lww` bucket, where it can
   * beat any value.
   */
  #needsPeerCheck(suspects: readonly Suspect[]): boolean {
    if (suspects.every(({ version }) => this.#conclusionOf(version.dot))) return false
    const affected =
      this.#mode === 'siblings'
        ? suspects.map(({ version }) => version)
        : this.#tally.differing().flatMap(({ answer }) => answer.versions)
    return affected.some((version) => isLive(version, this.#context.clock.now()))
  }

  async #checkSuspects(suspects: readonly Suspect[]): Promise<void> {
    const conclusions = await this.#parts.resurrections.check(this.#key, suspects)
    this.#conclusions = new Map([...(this.#conclusions ?? []), ...conclusions])
  }

  #conclusionOf(dot: Dot) {
    return this.#conclusions?.get(formatDot(dot))
  }

  #verify<T>(check: Promise<T>, next: (result: T) => void): void {
    this.#state = 'verifying'
    this.#startTimer()
    this.#after(check, (result) => {
      if (this.#state !== 'verifying') return
      next(result)
      this.#repairIfComplete()
    })
  }

  #respond(versions: Versions): void {
    const { policy } = this.#parts
    const { answered, asked, hinted, isComplete, isSloppy } = this.#tally
    const deliver = () => {
      this.#finish('answered')
      this.#result.resolve({ versions, answered, asked, hinted, isSloppy })
    }
    if (policy.mode !== 'sync') return deliver()
    // A slow replica delays the result only if the others agree and this read set out to ask all.
    const canRepairNow = isComplete || this.#tally.differing().length > 0
    if (!canRepairNow && !this.#asksAll) return deliver()
    this.#state = 'repairing'
    this.#timer?.cancel()
    this.#timer = this.#context.tick.deadline(deliver, policy.waitMs)
    if (canRepairNow) this.#repair(deliver)
    else this.#afterRepair = deliver
  }

  #repairIfComplete(): void {
    if (this.#isUndecided || !this.#tally.isComplete) return
    if (this.#tally.isUnanimous) this.#afterRepair?.()
    else this.#repair(this.#afterRepair)
  }

  #repair(done: (() => void) | null): void {
    const { metrics } = this.#context
    const { readRepair, policy } = this.#parts
    const merged = this.#tally.merged()
    // A damaged row is repaired even if read repair is off: it cannot answer until it has a copy.
    const stale = policy.mode === 'off' ? this.#tally.damaged(merged) : this.#tally.stale(merged)
    if (stale.length === 0) return done?.()
    const hash = hashObject(merged)
    const pushed = this.#pushed && equalBytes(this.#pushed.hash, hash) ? this.#pushed.replicas : []
    const targets = stale.filter((replica) => !pushed.includes(replica))
    if (targets.length === 0) return done?.()
    this.#pushed = { hash, replicas: stale }
    // A resurrected value must not spread. A tombstone may: a damaged row might get nothing else.
    const suspects = this.#suspects()
    const dots = suspects.flatMap(({ version }) => (version.tombstone ? [] : [version.dot]))
    const push = () => {
      if (dots.some((dot) => this.#conclusionOf(dot) !== 'take')) {
        mark('read repair holds back a version that may be deleted')
        return done?.()
      }
      metrics.staleReplicas.inc(targets.length)
      readRepair.repair(this.#key, merged, targets, done)
    }
    if (dots.every((dot) => this.#conclusionOf(dot))) push()
    else this.#checkSuspects(suspects).then(push, () => done?.())
  }

  #after<T>(promise: Promise<T>, next: (result: T) => void): void {
    promise
      .then((result) => this.#state !== 'restarted' && next(result))
      .catch((thrown: unknown) => this.#fail(thrown))
  }

  #leftMs(): number {
    return Math.max(0, this.#deadline.atMs - this.#context.clock.monotonic())
  }

  #startTimer(): void {
    if (!this.#isUndecided) return
    this.#timer ??= this.#context.tick.deadline(() => {
      const message = `the read did not finish within ${this.#deadline.timeoutMs} ms: replicas that have just started or that disagree must check with their peers first; retry`
      this.#fail(new AnnealError('timeout', message, { ...this.#tally.shortfall }))
    }, this.#leftMs())
  }

  #failQuorum(timedOut: boolean): void {
    const { shortfall, shortfallAtBest } = this.#tally
    if (this.#tally.replicasWith('overloaded').length > 0)
      return this.#fail(readOverloaded(shortfall))
    if (timedOut) return this.#fail(quorumTimeout('read', shortfall, this.#deadline.timeoutMs))
    const { replicas } = this.#plan
    const behind = this.#tally.replicasWith('not_ready')
    this.#fail(quorumUnavailable(this.#context, 'read', replicas, shortfallAtBest, behind))
  }

  #fail(thrown: unknown): void {
    if (this.#state === 'restarted') return
    this.#finish('answered')
    this.#result.reject(AnnealError.from(thrown))
  }

  #finish(state: 'answered' | 'restarted'): void {
    this.#state = state
    this.#speculation?.cancel()
    this.#timer?.cancel()
    this.#nodes.close()
  }
}
