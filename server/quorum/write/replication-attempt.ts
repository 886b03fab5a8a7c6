import type { Receiver } from '../../peers/codec/frames.ts'
import type { Outcome } from '../../peers/link-requests.ts'
import { replicaReceiver } from '../../peers/regions/relay-protocol.ts'
import { type CoordinatorContext, epochRetriesMax } from '../coordinator-context.ts'
import { failureReasonOf, mergeMetadataWith } from '../peer-outcome.ts'
import type { CoordinatorRole } from './fitness.ts'
import type { ObjectSender } from './object-sender.ts'
import type { WriteRoute } from './route-write.ts'
import { WriteHandoff } from './write-handoff.ts'
import { type WriteDecision, WriteTally } from './write-tally.ts'

/** `dropped`: a node has refused the write because it knows a later generation of the bucket. */
export type AttemptDecision = WriteDecision | 'dropped'

interface AttemptOwner {
  /** Receives the decision after each answer. */
  readonly decide: (decision: AttemptDecision) => void
  /** Replicates the write on the current ring, unless a later attempt already does. Resolves when that has finished. */
  readonly restart: () => Promise<void>
}

/**
 * Brings one write to the replicas of one ring, or to their fallbacks. Each method resolves only when all that it has
 * caused has finished, so that no hint can appear afterwards.
 *
 * The ring can change during any `await`. An outdated attempt sends nothing more, and asks for a restart instead.
 */
export class ReplicationAttempt {
  readonly tally: WriteTally
  /** The last failure of each replica itself, never that of a fallback. */
  readonly failures = new Map<string, Outcome>()
  readonly #context: CoordinatorContext
  readonly #sender: ObjectSender
  readonly #route: Omit<WriteRoute, 'role'>
  readonly #owner: AttemptOwner
  readonly #handoff: WriteHandoff
  /** How often each replica was sent the write again after a ring epoch mismatch. */
  readonly #epochRetries = new Map<string, number>()

  constructor(
    context: CoordinatorContext,
    sender: ObjectSender,
    route: Omit<WriteRoute, 'role'>,
    owner: AttemptOwner
  ) {
    this.tally = new WriteTally(route.replicas, route.quorum)
    this.#context = context
    this.#sender = sender
    this.#route = route
    this.#owner = owner
    this.#handoff = new WriteHandoff(context, sender, route.handoff)
  }

  /** Runs the attempt on the ring on which the write was staged. */
  async runFirst(role: CoordinatorRole): Promise<void> {
    const { replicas, handoff } = this.#route
    const receivers = this.#pendingReplicas()
    for (const replica of replicas) {
      const fallback = handoff?.fallbacks.get(replica)
      if (fallback !== undefined) receivers.push({ node: fallback, hintFor: replica })
      else if (!handoff?.down.includes(replica)) receivers.push(replicaReceiver(replica))
      else if (replica !== handoff.own) this.#owner.decide(this.tally.add(replica, 'failed'))
    }
    await Promise.all([this.#countStagedCopy(role), this.#send(receivers)])
  }

  /** Runs the attempt on a later ring. */
  async runAgain(): Promise<void> {
    const receivers = [...this.#route.replicas.map(replicaReceiver), ...this.#pendingReplicas()]
    await Promise.all([this.#storeHereAgain(), this.#send(receivers)])
  }

  get #isOutdated(): boolean {
    return this.#context.cluster.ring !== this.#route.ring
  }

  async #send(all: readonly Receiver[]): Promise<void> {
    const receivers = all.filter(({ node }) => node !== this.#context.selfId)
    const delayed = this.#handoff.mustWaitForLocalCopy(receivers)
    const prompt = receivers.filter((receiver) => !delayed.includes(receiver))
    await Promise.all([this.#sendNow(prompt), this.#sendAfterLocalCopy(delayed)])
  }

  async #sendNow(receivers: readonly Receiver[]): Promise<void> {
    const sent = this.#sender.send(receivers, this.tally)
    await Promise.all(
      sent.map(async ([{ node, hintFor }, pending]) => {
        const outcome = await pending
        this.#sender.noteWait(node)
        if (hintFor !== '') {
          this.#handoff.noteOutcome(node, outcome)
          if (outcome.kind !== 'acknowledged') await this.#handOff(hintFor, outcome)
          else this.#owner.decide(this.tally.addFallback(hintFor, node))
        } else if (this.tally.replicas.includes(node)) await this.#onReplica(node, outcome)
      })
    )
  }

  async #sendAfterLocalCopy(receivers: readonly Receiver[]): Promise<void> {
    if (receivers.length === 0) return
    if (await this.#isStagedCopyDurable())
      return this.#isOutdated ? this.#owner.restart() : this.#sendNow(receivers)
    for (const { node, hintFor } of receivers)
      this.#owner.decide(this.tally.add(hintFor || node, 'failed'))
  }

  async #onReplica(replica: string, outcome: Outcome): Promise<void> {
    if (outcome.kind === 'acknowledged') {
      this.#context.local.quarantine(this.#sender.write.key, outcome.quarantined)
      return this.#owner.decide(this.tally.add(replica, 'acknowledged'))
    }
    this.failures.set(replica, outcome)
    const retries = this.#epochRetries.get(replica) ?? 0
    if (this.#isOutdated || failureReasonOf(outcome) !== 'epoch' || retries === epochRetriesMax)
      return this.#handOff(replica, outcome)
    this.#epochRetries.set(replica, retries + 1)
    await mergeMetadataWith(this.#context, replica, this.#sender.leftMs)
    return this.#isOutdated ? this.#owner.restart() : this.#sendNow([replicaReceiver(replica)])
  }

  /** Leaves a hint for a replica that has missed the write: on a fallback if possible, otherwise here. */
  async #handOff(replica: string, failure: Outcome): Promise<void> {
    if (this.#isOutdated) return this.#owner.restart()
    const reason = failureReasonOf(failure)
    // A fallback that has not heard of the drop would confirm a write that is already lost.
    if (reason === 'bucket_dropped') return this.#owner.decide('dropped')
    const fallback = this.#handoff.placeHint(replica, failure)
    if (fallback !== null) return this.#send([{ node: fallback, hintFor: replica }])
    this.#owner.decide(this.tally.add(replica, reason === 'timeout' ? 'timeout' : 'failed'))
  }

  /** Counts the coordinator's own copy: its row or, if it is a fallback, its hints. */
  async #countStagedCopy(role: CoordinatorRole): Promise<void> {
    const { selfId } = this.#context
    const { decide } = this.#owner
    const replaced = this.#route.handoff?.own ?? null
    const isDurable = await this.#isStagedCopyDurable()
    this.#sender.noteWait(selfId)
    if (role === 'replica')
      return decide(this.tally.add(selfId, isDurable ? 'acknowledged' : 'failed'))
    if (isDurable) decide(this.tally.addCoordinatorHints())
    if (replaced === null) return
    decide(
      isDurable ? this.tally.addFallback(replaced, selfId) : this.tally.add(replaced, 'failed')
    )
  }

  /** On a later ring, this node may have become a replica, or ceased to be one. */
  async #storeHereAgain(): Promise<void> {
    const { selfId, local, cluster } = this.#context
    const { write, staged } = this.#sender
    const { decide } = this.#owner
    if (!(await this.#isStagedCopyDurable())) return decide('failed')
    if (!this.tally.replicas.includes(selfId)) return decide(this.tally.addCoordinatorHints())
    const isStored = await local.tryReceive(write.key, staged.result.versions)
    const { bucket } = write.key
    const isOpen =
      !cluster.generations.isDropped(bucket) &&
      !cluster.generations.isFenced(bucket, 'confirmations')
    decide(
      this.tally.add(selfId, isStored && isOpen && !this.#isOutdated ? 'acknowledged' : 'failed')
    )
  }

  #isStagedCopyDurable(): Promise<boolean> {
    return this.#sender.staged.durable.then(
      () => true,
      () => false
    )
  }

  /**
   * Returns the replicas that are still being filled. They get no hints, because the sessions that complete their
   * layout bring the writes that they miss.
   */
  #pendingReplicas(): Receiver[] {
    const { partitionOf, peers } = this.#context
    const { key, kind } = this.#sender.write
    const { ring } = this.#route
    const pending = ring.filling === null ? [] : ring.pending(partitionOf(key))
    return pending.filter((id) => peers.accepts(id, kind)).map(replicaReceiver)
  }
}
