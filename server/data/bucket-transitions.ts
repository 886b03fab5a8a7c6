import { assert } from '../../core/assert.ts'
import { AnnealError } from '../../core/errors.ts'
import type { TimerHandle } from '../../core/ports.ts'
import { isDecidingQuorum, type TableQuorum } from '../../ring/table-quorums.ts'
import { abortedRecord, type BucketRecord } from '../cluster/buckets/bucket-record.ts'
import {
  type Fence,
  hasFence,
  type Transition,
  type TransitionBallot
} from '../cluster/buckets/transition.ts'
import { type Reach, spread } from '../peers/spread-records.ts'
import type { CoordinatorContext } from '../quorum/coordinator-context.ts'

type TransitionContext = Pick<
  CoordinatorContext,
  'selfId' | 'cluster' | 'peers' | 'health' | 'config' | 'timers' | 'random'
>

/** The change that a transition should bring about. */
export interface TransitionIntent {
  /** The nodes that must be fenced before a next generation may be proposed. */
  readonly fence: TableQuorum
  /** How long the fence waits for the nodes that it does not need. */
  readonly stragglersMs: number
  /** Returns the record of the next generation. It runs while the bucket is fenced on all nodes but `unfenced`. */
  next(unfenced: readonly string[]): Promise<BucketRecord>
}

const pollMs = 300
/** A node takes a transition over after this many polls without a change, even if its proposer responds. */
const patientPolls = 30
/** The random delay of a poll grows with the round of the ballot, up to this round. */
const backoffRoundsMax = 10
/** A proposer first announces a transition, which holds back new writes. Its promise in the next round is the full fence. */
const announcementRound = 0
const firstPromiseRound = 1
const nonceBytes = 8

/**
 * Decides how the generation of a bucket ends, by single-decree Paxos on the bucket's record. A promise is also a fence,
 * so no majority confirms a write between a proposal and the decision, however late that comes. Any node finishes a
 * transition that its proposer has left. See docs/internals/generations.md#transitions.
 */
export class BucketTransitions {
  readonly #context: TransitionContext
  /** The nonces of the ballots that this process is working on. */
  readonly #active = new Set<string>()
  /** The requests that wait at a fence. Each is called when any bucket's record changes. */
  readonly #waiters = new Set<() => void>()
  /** The buckets whose transitions this node watches, each with the timer of its next poll. */
  readonly #watched = new Map<string, TimerHandle>()
  #isRunning = false

  constructor(context: TransitionContext) {
    this.#context = context
    context.cluster.buckets.onChange((buckets) => {
      for (const wake of this.#waiters) wake()
      this.#watchAll(buckets)
    })
  }

  /** Starts to watch the undecided transitions, in order to finish those whose proposer has failed. */
  start(): void {
    this.#isRunning = true
    this.#watchAll(this.#context.cluster.buckets.keys())
  }

  stop(): void {
    this.#isRunning = false
    for (const timer of this.#watched.values()) this.#context.timers.clear(timer)
  }

  /** Waits until the fence of a bucket is lifted. Returns null at once if there is no such fence. Errors: `quorum_unavailable`. */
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
          const message = `bucket ${JSON.stringify(bucket)} is being dropped or is changing its type, and is waiting for a majority of the nodes: retry, and run \`anneal status\` if this persists`
          reject(new AnnealError('quorum_unavailable', message))
        },
        Math.max(0, timeoutMs)
      )
      this.#waiters.add(wake)
    })
  }

  /**
   * Makes one attempt to end the present generation. The caller finds the result in the bucket's record. If the attempt
   * has been interrupted, the transition is still undecided, and this or another node finishes it later.
   *
   * Errors: those of `intent.next`. The transition is then aborted, and the generation stays.
   */
  async attempt(bucket: string, intent: TransitionIntent): Promise<void> {
    assert(this.#transitionOf(bucket) === undefined, 'a bucket has one transition at a time')
    const { fence, stragglersMs } = intent
    await this.#withBallot(announcementRound, async (announcement) => {
      const announced = await this.#store(bucket, { promise: announcement }, fence)
      if (announced === null) return
      const promise = { ...announcement, round: firstPromiseRound }
      if (!this.#leads(bucket, promise)) return
      const fenced = await this.#store(bucket, { promise }, fence, stragglersMs)
      if (fenced === null) return
      const outcome = await intent.next(fenced.unreached).catch(async (thrown: unknown) => {
        await this.#propose(bucket, promise, null, isDecidingQuorum)
        throw thrown
      })
      await this.#propose(bucket, promise, outcome, fence)
    })
  }

  /** Decides a transition that its proposer has abandoned. It aborts the transition, unless a proposal may have been chosen. */
  async #finish(bucket: string): Promise<void> {
    const abandoned = this.#transitionOf(bucket)?.promise
    // This exchange fetches a decision that the peers already know. It also shows whether this node reaches a quorum:
    // if it does not, its higher ballot would only interrupt a node that can decide.
    const { isEnough } = await this.#spread(bucket, isDecidingQuorum)
    if (!isEnough || abandoned === undefined) return
    if (this.#transitionOf(bucket)?.promise !== abandoned) return
    await this.#withBallot(abandoned.round + 1, async (promise) => {
      const promised = await this.#store(bucket, { promise }, isDecidingQuorum)
      if (promised !== null) await this.#propose(bucket, promise, null, isDecidingQuorum)
    })
  }

  /**
   * Runs the second phase of Paxos. `wanted` is the record of the next generation, or null for an abort. An earlier
   * proposal takes precedence over it, because that proposal may have been chosen.
   */
  async #propose(
    bucket: string,
    ballot: TransitionBallot,
    wanted: BucketRecord | null,
    quorum: TableQuorum
  ): Promise<void> {
    const { cluster } = this.#context
    if (!this.#leads(bucket, ballot)) return
    const record = cluster.bucketRecord(bucket)
    const outcome = record.transition?.proposal?.outcome ?? wanted ?? abortedRecord(record)
    const transition = { promise: ballot, proposal: { ballot, outcome } }
    const accepted = await this.#store(bucket, transition, quorum)
    if (accepted === null) return
    cluster.buckets.put(bucket, outcome)
    void this.#spread(bucket, isDecidingQuorum)
  }

  /**
   * Stores a promise or a proposal on this node and then on a quorum. Resolves with null unless the quorum has granted it.
   * A node that has promised a higher ballot answers with its record, which this node merges.
   */
  async #store(
    bucket: string,
    transition: Transition<BucketRecord>,
    until: TableQuorum,
    stragglersMs = 0
  ): Promise<Reach | null> {
    const { cluster } = this.#context
    cluster.buckets.put(bucket, { ...cluster.bucketRecord(bucket), transition })
    await cluster.table.persisted
    const reach = await this.#spread(bucket, until, stragglersMs)
    return reach.isEnough && this.#leads(bucket, transition.promise) ? reach : null
  }

  /** Sends this node's record of the bucket to the peers, and merges theirs. */
  #spread(bucket: string, until: TableQuorum, stragglersMs = 0): Promise<Reach> {
    const { cluster, config } = this.#context
    const record = cluster.buckets.encode(bucket, cluster.bucketRecord(bucket))
    const timeoutMs = config.http.defaultTimeoutMs
    return spread(this.#context, [record], { until, stragglersMs, timeoutMs })
  }

  /** Runs work with a new ballot, which counts as active meanwhile. */
  async #withBallot(
    round: number,
    work: (ballot: TransitionBallot) => Promise<void>
  ): Promise<void> {
    const { selfId: node, random } = this.#context
    const nonce = random.bytes(nonceBytes).toHex()
    this.#active.add(nonce)
    await work({ round, nonce, node }).finally(() => this.#active.delete(nonce))
  }

  #watchAll(buckets: Iterable<string>): void {
    for (const bucket of buckets) if (!this.#watched.has(bucket)) this.#watch(bucket, 0)
  }

  /** Polls a transition until it is decided. The random delay grows with the round, so that one of two rivals gets through. */
  #watch(bucket: string, unchangedPolls: number): void {
    const { selfId, peers, health, timers, random } = this.#context
    const promise = this.#transitionOf(bucket)?.promise
    if (promise === undefined || !this.#isRunning) {
      this.#watched.delete(bucket)
      return
    }
    const { node, nonce, round } = promise
    const poll = async () => {
      if (!this.#leads(bucket, promise)) return this.#watch(bucket, 0)
      const isAttended =
        node === selfId
          ? this.#active.has(nonce)
          : !['silent', 'down'].includes(health.stateOf(node))
      if (!isAttended || unchangedPolls >= patientPolls) {
        // Only a failure of the store can reject. The store reports that itself, and stops the node.
        await this.#finish(bucket).catch(() => {})
      } else if (node !== selfId) {
        // The proposer may have decided already, and its message may have been lost.
        peers.gossipMetadata(node, pollMs, () => {})
      }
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
