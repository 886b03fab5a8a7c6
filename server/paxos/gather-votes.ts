import { logIfBug } from '../../core/errors.ts'
import { smallMessageBytesMax } from '../../core/limits.ts'
import { except } from '../../core/lists.ts'
import type { TimerHandle } from '../../core/ports.ts'
import { noteWait, type Trace, traceDisk } from '../../core/trace.ts'
import { backoffMs } from '../../core/waiting.ts'
import type { Body, Outcome } from '../peers/requests.ts'
import { failureReasonOf } from '../quorum/peer-outcome.ts'
import type { PaxosContext } from './paxos-context.ts'
import { VoteTally } from './vote-tally.ts'

type VoteMethod = 'prepare' | 'readAccepted' | 'confirm' | 'accept'

/** One request of a proposer to the replicas of a partition. */
export interface VoteRequest {
  readonly partition: number
  /** Monotonic. */
  readonly deadlineMs: number
  /** Builds the message from the start counters that this node knows when it sends it (rule 12). */
  readonly body: (starts: Uint8Array) => Body<VoteMethod>
  /** This node's own vote counts once this has resolved. Null if it counts at once. */
  readonly ownVote: Promise<unknown> | null
  /** The commands that wait for the request. The first sampled one gets its spans. */
  readonly commands: readonly { readonly trace?: Trace | undefined }[]
  /** The request fails as soon as this is false. It must be false once this node has stopped voting. */
  readonly isWanted: () => boolean
  /** The request goes to the nearest majority, and to the other replicas only when it is resent. */
  readonly asksMajorityFirst?: boolean | undefined
  /** Only a read has this function. It receives the answer of each replica within reach, even of one that does not vote. */
  readonly onRow?: ((replica: string, vote: Body<'vote'>) => void) | undefined
}

/** A read waits this long for the row of a replica that seems to be within reach (rule 2). */
const reachMs = 1000
/** If a majority has answered within this time, the replica that takes `reachMs` is slow, and not the whole cluster. */
const promptMs = reachMs / 4
/** A replica that is starting was down a moment ago. A read that has its majority waits only this much longer for it. */
const startingMs = 30
/** A request that has gone to a bare majority goes to the other replicas after this time. */
const hedgeMs = 40
const resend = { minMs: 20, maxMs: 200 }

/** Sends a request, and resends it unchanged, until a majority has granted it. Resolves with null if it ends without a majority. */
export function gatherVotes(
  context: PaxosContext,
  request: VoteRequest
): Promise<VoteTally | null> {
  return new Promise((resolve) => new VoteGathering(context, request, resolve).send())
}

class VoteGathering {
  readonly #context: PaxosContext
  readonly #request: VoteRequest
  /** Null once the request is decided. */
  #resolve: ((votes: VoteTally | null) => void) | null
  #tally: VoteTally
  #timer: TimerHandle | null = null
  readonly #startedMs: number
  #sends = 0
  /** The peers of the nearest majority, if the request has gone to them first. */
  #askedFirst: readonly string[] = []
  /** The peers whose rows a read still waits for, and the monotonic time since which it has waited. */
  #unheard = { peers: new Set<string>(), sinceMs: 0 }
  /** When a majority had granted a read; null before that. */
  #wonAtMs: number | null = null

  constructor(
    context: PaxosContext,
    request: VoteRequest,
    resolve: (votes: VoteTally | null) => void
  ) {
    this.#context = context
    this.#request = request
    this.#resolve = resolve
    this.#startedMs = context.clock.monotonic()
    this.#tally = this.#newTally()
  }

  /** Asks every replica whose vote is still missing and that has no open request. */
  send(): void {
    const { selfId, cluster, clock, timers } = this.#context
    const { deadlineMs, isWanted } = this.#request
    const leftMs = deadlineMs - clock.monotonic()
    this.#timer = null
    if (this.#wonAtMs !== null) this.#noteWait([...this.#unheard.peers])
    if (leftMs <= 0 || !isWanted()) return this.#end(null)
    // Rule 13: votes of two ring epochs make no majority.
    if (this.#tally.ring !== cluster.ring) this.#tally = this.#newTally()
    const tally = this.#tally
    const isSparing = this.#sends === 0 && this.#request.asksMajorityFirst === true
    const unasked = isSparing ? this.#nearestMajority(tally) : tally.unasked
    if (unasked.length === 0) return this.#decide()
    for (const id of unasked) tally.ask(id)
    const others = except(unasked, selfId)
    if (isSparing) {
      this.#askedFirst = others
      this.#timer = timers.set(() => this.send(), hedgeMs)
    }
    this.#askPeers(tally, others, leftMs)
    if (unasked.includes(selfId)) this.#voteHere(tally)
  }

  /** Returns this node, and the healthiest and nearest peers that it needs for a majority. */
  #nearestMajority(tally: VoteTally): string[] {
    const { selfId, health, peers } = this.#context
    const roundTripMs = (id: string) => peers.roundTripTo(id).smoothedMs
    const others = except(tally.replicas, selfId).sort(
      (a, b) => health.rankOf(a) - health.rankOf(b) || roundTripMs(a) - roundTripMs(b)
    )
    const chosen = [selfId]
    for (const id of others) if (!tally.isMajority((one) => chosen.includes(one))) chosen.push(id)
    return chosen
  }

  #askPeers(tally: VoteTally, others: readonly string[], leftMs: number): void {
    const { ballots, peers } = this.#context
    const { partition } = this.#request
    const body = this.#request.body(ballots.starts.encode(tally.replicas))
    const channel = 'object' in body && body.object.length > smallMessageBytesMax ? 'bulk' : 'small'
    const isFirstAccept = this.#sends++ === 0 && body.kind === 'accept'
    const trace = this.#sampled
    for (const id of others) {
      const done = (outcome: Outcome<VoteMethod>) => this.#onOutcome(tally, id, outcome)
      peers.request(id, channel, body, leftMs, done, { isAwaited: true, trace })
    }
    if (!isFirstAccept) return
    // The replicas that are being filled get the version too, but have no vote.
    for (const id of tally.ring.pending(partition))
      peers.request(id, channel, body, leftMs, () => {})
  }

  get #sampled(): Trace | undefined {
    return this.#request.commands.find(({ trace }) => trace?.span)?.trace
  }

  #noteWait(nodes: string | readonly string[]): void {
    if (this.#resolve === null) return
    const waitedMs = this.#context.clock.monotonic() - this.#startedMs
    for (const { trace } of this.#request.commands) noteWait(trace, nodes, waitedMs)
  }

  #newTally(): VoteTally {
    const { selfId, cluster, ballots, clock } = this.#context
    const { partition, onRow } = this.#request
    const others = except(cluster.ring.replicas(partition), selfId)
    if (onRow) this.#unheard = { peers: new Set(others), sinceMs: clock.monotonic() }
    this.#wonAtMs = null
    return new VoteTally(cluster.ring, partition, (id) => ballots.starts.of(id))
  }

  #voteHere(tally: VoteTally): void {
    const { ownVote } = this.#request
    const grant = () => {
      // This node knows when it forgets a vote, so its start counter does not matter.
      tally.grant(this.#context.selfId, Infinity)
      if (tally.isMajority(tally.hasGranted)) this.#noteWait(this.#context.selfId)
      this.#decide()
    }
    if (ownVote === null) grant()
    else traceDisk(this.#sampled, ownVote).then(grant, () => this.#end(null))
  }

  #onOutcome(tally: VoteTally, replica: string, outcome: Outcome<VoteMethod>): void {
    if (failureReasonOf(outcome) === 'epoch')
      this.#context.peers.gossipMetadata(replica, resend.maxMs, () => {})
    if (failureReasonOf(outcome) === 'unreachable') this.#unheard.peers.delete(replica)
    try {
      if (outcome.kind === 'vote') this.#count(tally, replica, outcome)
      else tally.abstain(replica)
    } catch (thrown) {
      // A peer's malformed vote must not end this node.
      logIfBug(this.#context.log, thrown)
      tally.abstain(replica)
    }
    if (tally.isMajority(tally.hasGranted)) {
      // A replica that has stepped in is not the cause of the wait.
      this.#noteWait(this.#askedFirst.find((id) => !tally.hasGranted(id)) ?? replica)
    }
    this.#decide()
  }

  #count(tally: VoteTally, replica: string, vote: Body<'vote'>): void {
    const { ballots } = this.#context
    const { partition, onRow } = this.#request
    const start = ballots.starts.receive(tally.replicas, vote.starts, replica)
    ballots.raisePromise(partition, vote.promise)
    if (vote.refused) return tally.refuse(replica)
    if (this.#resolve === null || tally !== this.#tally) return
    onRow?.(replica, vote)
    this.#unheard.peers.delete(replica)
    if (vote.granted) tally.grant(replica, start)
    else tally.abstain(replica)
  }

  /**
   * Decides whether a read that has its majority waits for further rows, and reports the replicas that it gives up as late.
   * Rule 2: a majority is not enough, because its only copy of a write may be on a disk that has lost it.
   */
  #waitsForRows(): boolean {
    const { clock, health, peers, isRunning } = this.#context
    const { sinceMs } = this.#unheard
    const nowMs = clock.monotonic()
    this.#wonAtMs ??= nowMs
    const waitsForStarting = nowMs < this.#wonAtMs + startingMs
    const awaited = [...this.#unheard.peers]
      .filter(isRunning)
      .filter(
        (id) => health.isWithinReach(id) && (waitsForStarting || health.stateOf(id) !== 'starting')
      )
    if (awaited.length === 0) return false
    if (nowMs < sinceMs + reachMs) return true
    if (this.#wonAtMs - sinceMs > promptMs || peers.wasPausedSince(sinceMs)) return false
    for (const id of awaited) {
      if (peers.roundTripTo(id).smoothedMs <= promptMs) health.noteLate(id, reachMs)
    }
    return false
  }

  /** Ends the request if its outcome is known. Otherwise it waits for the open requests, or sets the timer for the next send. */
  #decide(): void {
    const { selfId, cluster, health, timers, random } = this.#context
    if (this.#resolve === null) return
    if (!this.#request.isWanted()) return this.#end(null)
    const tally = this.#tally
    if (tally.ring === cluster.ring) {
      const result = tally.result((id) => id === selfId || health.isWithinReach(id))
      if (result === 'lost') return this.#end(null)
      if (result === 'won' && !this.#waitsForRows()) return this.#end(tally)
      if (result === 'pending' && tally.unasked.length === 0 && !tally.isRefused) return
    }
    this.#timer ??= timers.set(() => this.send(), backoffMs(this.#sends, resend, random))
  }

  #end(votes: VoteTally | null): void {
    this.#context.timers.clear(this.#timer)
    this.#resolve?.(votes)
    this.#resolve = null
  }
}
