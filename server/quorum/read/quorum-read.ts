import { AnnealError, logIfBug } from '../../../core/errors.ts'
import { tooLate, withTimeLimit } from '../../../core/waiting.ts'
import { modeOf } from '../../../storage/rows/stored-bucket.ts'
import type { Versions } from '../../../storage/versions/version.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { quorumTimeout, quorumUnavailable } from '../quorum-errors.ts'
import { TaskSet } from '../task-set.ts'
import { HintReads } from './hint-reads.ts'
import { NodeReads } from './node-reads.ts'
import type { ReadAttempt } from './read-attempt.ts'
import type { ReadPlan } from './read-plan.ts'
import { type ReadAnswer, ReadTally } from './read-tally.ts'
import type { ReplicaReader } from './replica-reader.ts'

interface Reply {
  readonly replica: string
  readonly answer: ReadAnswer
}

const never = Infinity
const memoryRecheckMs = 250

/** Asks the replicas of one key, and passes their answers to a tally until that has a quorum. */
export class QuorumRead {
  readonly tally: ReadTally
  readonly #context: CoordinatorContext
  readonly #attempt: ReadAttempt
  readonly #plan: ReadPlan
  readonly #nodes: NodeReads
  readonly #hints: HintReads
  readonly #reader: ReplicaReader
  /** Has one task for each replica that the tally awaits. */
  readonly #replies: TaskSet<Reply>
  /** The time at which the read asks one more replica, because the others take longer than usual. */
  #speculateAtMs = never

  constructor(
    context: CoordinatorContext,
    reader: ReplicaReader,
    attempt: ReadAttempt,
    plan: ReadPlan
  ) {
    const { key, countsDamaged } = attempt.read
    this.tally = new ReadTally(plan.replicas, plan.quorum, modeOf(key), countsDamaged)
    this.#context = context
    this.#attempt = attempt
    this.#plan = plan
    this.#nodes = new NodeReads(context, reader, attempt)
    this.#hints = new HintReads(context, attempt.deadline, plan, this.#nodes, this.tally)
    this.#reader = reader
    this.#replies = new TaskSet(context.deadlines)
  }

  /** Asks just enough replicas for the quorum, or all in its regions. */
  start(asksAll: boolean): void {
    this.#ask(this.tally.start(asksAll))
  }

  /**
   * Waits for a quorum of answers, and returns their merge. It asks another replica if one fails or is slow.
   *
   * Errors: `quorum_unavailable`, `timeout`, `overloaded`; EpochMismatch.
   */
  async awaitQuorum(): Promise<Versions> {
    for (;;) {
      const reply = await this.#replies.next(this.#speculateAtMs - this.#context.clock.monotonic())
      if (reply === tooLate) {
        this.#speculate()
        continue
      }
      if (this.#tryFallback(reply)) continue
      const { replica, answer } = reply
      const decision = this.tally.add(replica, answer, this.#plan.hasFallback(replica))
      if (decision.kind === 'fail') throw this.#missedQuorum(decision.timedOut)
      if (decision.kind === 'ask') this.#askIfInTime(decision.replicas)
      if (decision.kind !== 'answer') continue
      if (this.tally.reliesOnLossyReplica(this.#context.isRunning) && this.widen()) continue
      return decision.versions
    }
  }

  /** Makes `awaitQuorum` wait for one more answer. Returns false if all replicas have answered. Errors: `timeout`. */
  widen(): boolean {
    const more = this.tally.widen()
    if (more !== null) this.#askIfInTime(more)
    return more !== null
  }

  /** Adds the outstanding answers to the tally, and asks no further replica. */
  async awaitRest(): Promise<void> {
    while (this.#replies.size > 0) {
      // A replica whose read has thrown is not repaired. The others still are.
      const reply = await this.#replies
        .next()
        .catch((thrown) => logIfBug(this.#context.log, thrown))
      if (reply === undefined || reply === tooLate) continue
      this.tally.record(reply.replica, reply.answer, this.#plan.hasFallback(reply.replica))
    }
  }

  /** Call this when the client has its answer. Open reads still finish, but no longer wait for memory. */
  close(): void {
    this.#nodes.close()
  }

  #ask(replicas: readonly string[]): void {
    const { selfId, clock } = this.#context
    // The local row comes first, so that peers can compare theirs with its hash.
    const localFirst = replicas.includes(selfId) ? new Set([selfId, ...replicas]) : replicas
    for (const replica of localFirst)
      this.#replies.add(this.#readReplica(replica).then((answer) => ({ replica, answer })))
    if (this.#speculateAtMs === never)
      this.#speculateAtMs = clock.monotonic() + this.#reader.speculationDelayMs(replicas)
  }

  /** Asks at most one more replica. */
  #speculate(): void {
    const { clock, metrics } = this.#context
    // While this node is short of memory, one more copy would only add to the shortage.
    if (this.#nodes.waitsForMemory) {
      this.#speculateAtMs = clock.monotonic() + memoryRecheckMs
      return
    }
    this.#speculateAtMs = never
    // A fallback lacks the writes from before the outage, so it must not overtake a slow replica.
    const more = this.tally.speculate((replica) => !this.#plan.hasFallback(replica))
    if (more.length === 0) return
    metrics.speculations.inc()
    this.#ask(more)
  }

  #askIfInTime(replicas: readonly string[]): void {
    if (this.#attempt.deadline.leftMs === 0) throw this.#missedQuorum(true)
    this.#ask(replicas)
  }

  async #readReplica(replica: string): Promise<ReadAnswer> {
    const { selfId, standings, deadlines } = this.#context
    const { read, deadline } = this.#attempt
    if (this.#plan.hintHolders.has(replica)) {
      const failure = await this.#hints.readFor(replica)
      if (failure !== null) return failure
    }
    // A node that has just started first learns from its peers whether its rows are behind.
    const startup = replica === selfId ? standings.startupWait(read.key, null) : null
    if (startup !== null && (await withTimeLimit(deadlines, deadline.leftMs, startup)) === tooLate)
      throw deadline.missedInCheck(this.tally.shortfall)
    if (replica === selfId) return this.#nodes.readOwnRow()
    if (this.#nodes.ownRowWait !== null) await this.#nodes.ownRowWait
    const node = this.#plan.nodeFor(replica)
    return node === replica ? this.#nodes.readRow(node) : this.#nodes.readHints(node)
  }

  /** Asks a fallback in place of an unreachable replica. That is the last resort, because any replica that is up knows more. */
  #tryFallback({ replica, answer }: Reply): boolean {
    if (answer.kind !== 'unreachable' || this.tally.unasked().some(this.#context.isRunning))
      return false
    if (!this.#plan.assignFallback(replica)) return false
    this.#ask([replica])
    return true
  }

  #missedQuorum(timedOut: boolean): AnnealError {
    const { tally } = this
    const numbers = tally.shortfall
    if (tally.replicasWith('overloaded').length > 0) {
      const message = `only ${numbers.answered} of the ${numbers.needed} replicas that the read needs answered, because a node is overloaded or short of memory; try again in a second`
      return new AnnealError('overloaded', message, numbers)
    }
    if (timedOut) return quorumTimeout('read', numbers, this.#attempt.deadline.timeoutMs)
    const behind = tally.replicasWith('not_ready')
    const { replicas } = this.#plan
    return quorumUnavailable(this.#context, 'read', replicas, tally.shortfallAtBest, behind)
  }
}
