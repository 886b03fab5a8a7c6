import { assert } from '../../core/assert.ts'
import { toHex } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import type { TimerHandle } from '../../core/ports.ts'
import { isDecidingQuorum, isFencingQuorum, type TableQuorum } from '../../ring/table-quorums.ts'
import { abortedRecord, type BucketRecord } from '../cluster/buckets/bucket-record.ts'
import {
  type Fence,
  hasFence,
  type Transition,
  type TransitionBallot
} from '../cluster/buckets/transition.ts'
import { type Reach, spread } from '../peers/spread-records.ts'
import type { CoordinatorContext } from '../quorum/coordinator-context.ts'

/** What a call wants to make of a bucket. */
export interface TransitionIntent {
  /** How long the fence waits for the nodes that it does not need. */
  readonly stragglersMs: number
  /** Returns the record of the next generation. It runs while the bucket is fenced on all nodes but `unfenced`. */
  next(unfenced: readonly string[]): Promise<BucketRecord>
}

const pollMs = 300
/** A node takes a transition over after this many polls without a change, even if its proposer responds. */
const patientPolls = 30
const backoffRoundsMax = 10

/**
 * Decides how the generation of a bucket ends, by single-decree Paxos on the bucket's record. A promise is also a fence,
 * so no majority confirms a write between a proposal and the decision, however late that comes. Any node finishes a
 * transition that its proposer has left. See docs/decisions/0093-decided-generations.md.
 */
export class BucketTransitions {
  readonly #context: CoordinatorContext
  /** The nonces of the ballots that this process is working on. */
  readonly #active = new Set<string>()
  readonly #waiters = new Set<() => void>()
  /** The buckets whose transitions this node watches, each with the timer of its next poll. */
  readonly #watched = new Map<string, TimerHandle>()
  #isRunning = false

  constructor(context: CoordinatorContext) {
    this.#context = context
    context.cluster.buckets.onChange((buckets) => {
      for (const wake of this.#waiters) wake()
      this.#watchAll(buckets)
    })
  }

  start(): void {
    this.#isRunning = true
    this.#watchAll(this.#context.cluster.buckets.keys())
  }

  stop(): void {
    this.#isRunning = false
    for (const timer of this.#watched.values()) this.#context.timers.clear(timer)
  }

  /** Resolves once the bucket does not have the fence. Null if it does not have it now. Errors: `quorum_unavailable`. */
  passFence(bucket: string, fence: Fence, timeoutMs: number): Promise<void> | null {
    const { timers } = this.#context
    if (!hasFence(this.#transitionOf(bucket), fence)) return null
    return new Promise((resolve, reject) => {
      const wake = () => {
        if (hasFence(this.#transitionOf(bucket), fence)) return
        this.#waiters.delete(wake)
        timers.clear(timer)
        resolve()
      }
      const timer = timers.set(
        () => {
          this.#waiters.delete(wake)
          const message = `a drop or a new type of bucket ${JSON.stringify(bucket)} is waiting for the decision of a majority of the nodes: retry, and run \`anneal status\` if this lasts`
          reject(new AnnealError('quorum_unavailable', message))
        },
        Math.max(0, timeoutMs)
      )
      this.#waiters.add(wake)
    })
  }

  /**
   * Makes one attempt to end the present generation. The bucket's record shows the result, which another node may still
   * have to decide.
   *
   * Errors: those of `intent.next`, and then the generation stays.
   */
  async attempt(bucket: string, intent: TransitionIntent): Promise<void> {
    assert(this.#transitionOf(bucket) === undefined, 'a bucket has one transition at a time')
    await this.#withBallot(0, async (announcement) => {
      if (!(await this.#store(bucket, { promise: announcement }, isFencingQuorum))) return
      const promise = { ...announcement, round: 1 }
      if (!this.#leads(bucket, promise)) return
      const fenced = await this.#store(bucket, { promise }, isFencingQuorum, intent.stragglersMs)
      if (!fenced) return
      const outcome = await intent.next(fenced.unreached).catch(async (thrown: unknown) => {
        await this.#propose(bucket, promise, null)
        throw thrown
      })
      await this.#propose(bucket, promise, outcome)
    })
  }

  /** Decides a transition that its proposer has left. It aborts, unless a proposal may have been chosen. */
  async #finish(bucket: string): Promise<void> {
    const left = this.#transitionOf(bucket)?.promise
    // The peers may know the decision. And a node that cannot decide must not outbid one that can.
    const { isEnough } = await this.#spread(bucket, isDecidingQuorum)
    if (!isEnough || left === undefined || this.#transitionOf(bucket)?.promise !== left) return
    await this.#withBallot(left.round + 1, async (promise) => {
      if (await this.#store(bucket, { promise }, isDecidingQuorum))
        await this.#propose(bucket, promise, null)
    })
  }

  /** The second phase of Paxos. The latest known proposal goes before `wanted`, which is null for an abort. */
  async #propose(bucket: string, ballot: TransitionBallot, wanted: BucketRecord | null) {
    const { cluster } = this.#context
    if (!this.#leads(bucket, ballot)) return
    const record = cluster.bucketRecord(bucket)
    const outcome = record.transition?.proposal?.outcome ?? wanted ?? abortedRecord(record)
    const transition = { promise: ballot, proposal: { ballot, outcome } }
    if (!(await this.#store(bucket, transition, wanted ? isFencingQuorum : isDecidingQuorum)))
      return
    cluster.buckets.put(bucket, outcome)
    void this.#spread(bucket, isDecidingQuorum)
  }

  /**
   * Stores a step on a quorum. Resolves with null unless a quorum has granted it. A node that has promised more answers
   * with its record, which this node merges.
   */
  async #store(
    bucket: string,
    transition: Transition<BucketRecord>,
    until: TableQuorum,
    stragglersMs = 0
  ) {
    const { cluster } = this.#context
    cluster.buckets.put(bucket, { ...cluster.bucketRecord(bucket), transition })
    await cluster.table.persisted
    const reach = await this.#spread(bucket, until, stragglersMs)
    return reach.isEnough && this.#leads(bucket, transition.promise) ? reach : null
  }

  #spread(bucket: string, until: TableQuorum, stragglersMs = 0): Promise<Reach> {
    const { cluster, config } = this.#context
    const record = cluster.buckets.encode(bucket, cluster.bucketRecord(bucket))
    const timeoutMs = config.http.defaultTimeoutMs
    return spread(this.#context, [record], { until, stragglersMs, timeoutMs })
  }

  async #withBallot(round: number, work: (ballot: TransitionBallot) => Promise<void>) {
    const { selfId: node, random } = this.#context
    const nonce = toHex(random.bytes(8))
    this.#active.add(nonce)
    await work({ round, nonce, node }).finally(() => this.#active.delete(nonce))
  }

  #watchAll(buckets: Iterable<string>): void {
    for (const bucket of buckets) if (!this.#watched.has(bucket)) this.#watch(bucket, 0)
  }

  /** Polls a transition until it is decided. The random delay grows with the round, so that one of two rivals gets through. */
  #watch(bucket: string, unchangedPolls: number): void {
    const { selfId, peers, timers, random } = this.#context
    const promise = this.#transitionOf(bucket)?.promise
    if (promise === undefined || !this.#isRunning) {
      this.#watched.delete(bucket)
      return
    }
    const { node, nonce, round } = promise
    const poll = async () => {
      if (!this.#leads(bucket, promise)) return this.#watch(bucket, 0)
      const isAttended = node === selfId ? this.#active.has(nonce) : peers.isResponsive(node)
      // The store reports its own failure, which stops the node.
      if (!isAttended || unchangedPolls >= patientPolls) await this.#finish(bucket).catch(() => {})
      else if (node !== selfId) peers.gossipMetadata(node, pollMs, () => {})
      this.#watch(bucket, unchangedPolls + 1)
    }
    const delayMs = pollMs * (1 + random.fraction() * Math.min(round, backoffRoundsMax))
    this.#watched.set(
      bucket,
      timers.set(() => void poll(), delayMs)
    )
  }

  /** Whether the ballot is the greatest that this node knows in an undecided transition. */
  #leads(bucket: string, { nonce }: TransitionBallot): boolean {
    return this.#transitionOf(bucket)?.promise.nonce === nonce
  }

  #transitionOf(bucket: string): Transition<BucketRecord> | undefined {
    return this.#context.cluster.buckets.get(bucket)?.transition
  }
}
