import { noBytes } from '../../../core/bytes.ts'
import { AnnealError } from '../../../core/errors.ts'
import type { TimerHandle } from '../../../core/ports.ts'
import { isMetBy, type Quorum, type ReplicaFilter } from '../../../ring/quorum.ts'
import { isTransient } from '../../../storage/rows/damage.ts'
import type { KeyRange } from '../../../storage/rows/key-index.ts'
import type { QuorumSpec } from '../../cluster/cluster-metadata.ts'
import type { KeysListed, ListKeysRequest } from '../../peers/codec/frames.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { failureOf, type ReadFailure } from '../peer-outcome.ts'
import { resolveQuorum, shortfall } from '../quorum.ts'
import { quorumTimeout, quorumUnavailable } from '../quorum-errors.ts'
import { hintHoldersOf, maySkipHolder, patienceMsFor } from '../read/hint-holders.ts'
import { Fallbacks } from '../sloppy-quorum.ts'
import { isInRange, scanLocal, servedAfterLoss } from './local-scan.ts'

export interface RoundRequest {
  readonly range: KeyRange
  /** The number of keys that the page still lacks. */
  readonly limit: number
  readonly withDead: boolean
  readonly r: QuorumSpec
  /** Nodes that count as unreachable. */
  readonly without?: readonly string[]
  readonly timeoutMs: number
  /** The monotonic time at which the page's `timeoutMs` ends. */
  readonly deadlineMs: number
}

export interface RoundResult {
  readonly rows: readonly KeysListed[]
  readonly hints: readonly KeysListed[]
  /** For each partition, the answers in `rows` that make up its quorum. */
  readonly quorums: readonly (readonly KeysListed[])[]
}

/** What the round needs for one partition. */
interface Part {
  readonly partition: number
  readonly replicas: readonly string[]
  readonly quorum: Quorum
  /** The nodes that may hold hints for each replica that counts. */
  readonly holders: ReadonlyMap<string, readonly string[]>
  /** The fallback of each replica that is down. */
  readonly fallbacks: ReadonlyMap<string, string>
}

/** One request to each replica. */
interface Poll {
  /** The holders that had answered when the poll began, or null if none had been asked. */
  readonly heard: ReadonlySet<string> | null
  readonly answers: Map<string, KeysListed | ReadFailure>
  readonly pending: Set<string>
}

const none = new Map<string, never>()

/**
 * Collects one answer from each node, until every partition has a read quorum. All replicas are asked at once, so a
 * silent one delays nothing while the others suffice.
 *
 * The rules for hints are those of a read. A replica for which hints exist counts only if their holders answered before
 * it was asked. That costs a second round trip, so the holders are asked only if the other replicas cannot make the
 * quorum, or are late.
 */
export class ListingRound {
  /** The nodes that counted as up, and turned out to be unreachable. */
  readonly unreachable: Set<string>
  readonly #context: CoordinatorContext
  readonly #request: RoundRequest
  readonly #usesFallbacks: boolean
  readonly #parts: readonly Part[]
  readonly #result = Promise.withResolvers<RoundResult>()
  /** The holders that have answered. The value is null for one that may be skipped. */
  readonly #hints = new Map<string, KeysListed | null>()
  #holders: 'unasked' | 'asked' | 'late' = 'unasked'
  readonly #pendingHolders = new Set<string>()
  #openPolls = 0
  #timer: TimerHandle | null = null
  #isDone = false

  /** With `failed`, fallbacks count for the replicas that this earlier round could not reach. Errors: `bad_parameter`. */
  constructor(context: CoordinatorContext, request: RoundRequest, failed: ListingRound | null) {
    this.#context = context
    this.#request = request
    this.#usesFallbacks = failed !== null
    this.unreachable = new Set(failed?.unreachable ?? request.without)
    const { partitions } = context.cluster.ring
    this.#parts = Array.from({ length: partitions }, (_, partition) => this.#plan(partition))
  }

  /** Errors: `quorum_unavailable`, `timeout`, `overloaded`. */
  async run(): Promise<RoundResult> {
    const isUp = this.#isUp
    for (const { replicas, quorum, fallbacks } of this.#parts) {
      const canAnswer = (id: string) => isUp(id) || fallbacks.has(id)
      if (isMetBy(quorum, canAnswer) && replicas.some(isUp)) continue
      throw quorumUnavailable(this.#context, 'read', replicas, shortfall(quorum, isUp))
    }
    const needsHints = ({ quorum, holders }: Part) =>
      !isMetBy(quorum, (id) => isUp(id) && !holders.has(id))
    if (this.#usesFallbacks || this.#parts.some(needsHints)) this.#askHolders()
    else {
      this.#poll()
      const holders = [...this.#targetsByHolder().keys()]
      if (holders.length > 0) this.#afterPatience(holders, () => this.#askHolders())
    }
    try {
      return await this.#result.promise
    } finally {
      this.#isDone = true
      if (this.#timer !== null) this.#context.timers.clear(this.#timer)
    }
  }

  readonly #isUp = (id: string) => this.#context.isUp(id) && !this.unreachable.has(id)

  #plan(partition: number): Part {
    const context = this.#context
    const replicas = context.cluster.ring.replicas(partition)
    const quorum = resolveQuorum(context, 'r', this.#request.r, partition, replicas)
    const fallbacks = this.#usesFallbacks ? this.#assignFallbacks(partition, replicas) : none
    const all = hintHoldersOf(context, partition)
    const counts = ([replica]: [string, unknown]) => this.#isUp(replica) || fallbacks.has(replica)
    const holders = new Map([...all].filter(counts))
    return { partition, replicas, quorum, holders, fallbacks }
  }

  #assignFallbacks(partition: number, replicas: readonly string[]): Map<string, string> {
    const unused = Fallbacks.ofPartition(this.#context, partition, this.#isUp)
    const fallbacks = new Map<string, string>()
    for (const replica of replicas.filter((id) => !this.#isUp(id))) {
      const node = unused.take(replica)
      if (node !== null) fallbacks.set(replica, node)
    }
    return fallbacks
  }

  /** Maps each holder and fallback to the replicas whose hints it must list. */
  #targetsByHolder(): Map<string, Set<string>> {
    const targets = new Map<string, Set<string>>()
    const add = (holder: string, replica: string) =>
      targets.set(holder, (targets.get(holder) ?? new Set<string>()).add(replica))
    for (const { holders, fallbacks, replicas } of this.#parts) {
      for (const [replica, ids] of holders) for (const id of ids) add(id, replica)
      for (const id of fallbacks.values()) for (const replica of replicas) add(id, replica)
    }
    return targets
  }

  #afterPatience(holders: readonly string[], onLate: () => void): void {
    const context = this.#context
    const patienceMs = Math.max(...holders.map((id) => patienceMsFor(context, id, this.#leftMs())))
    if (this.#timer !== null) context.timers.clear(this.#timer)
    this.#timer = context.timers.set(onLate, patienceMs)
  }

  /** Asks the holders, and polls the replicas after the last answer. Once a holder is late, every answer starts a poll. */
  #askHolders(): void {
    this.#holders = 'asked'
    const targets = this.#targetsByHolder()
    if (targets.size === 0) return this.#poll()
    for (const [holder, replicas] of targets) {
      this.#pendingHolders.add(holder)
      this.#send(holder, this.#message(this.#request.limit, [...replicas]), (answer) => {
        this.#pendingHolders.delete(holder)
        if (typeof answer === 'object') this.#hints.set(holder, answer)
        else if (maySkipHolder(answer)) this.#hints.set(holder, null)
        if (this.#holders === 'late' || this.#pendingHolders.size === 0) this.#poll()
      })
    }
    this.#afterPatience([...targets.keys()], () => {
      this.#holders = 'late'
      for (const holder of this.#pendingHolders) this.#context.slowPeers.add(holder)
      if (this.#pendingHolders.size > 0) this.#poll()
    })
  }

  #poll(): void {
    const heard = this.#holders === 'unasked' ? null : new Set(this.#hints.keys())
    const shares = new Map<string, number>()
    for (const { replicas, quorum } of this.#parts) {
      // Only a silent holder makes it necessary to ask a region that the quorum does not name.
      const isNeeded = (id: string) => heard !== null || isInQuorum(quorum, id)

      for (const id of replicas) if (isNeeded(id)) shares.set(id, (shares.get(id) ?? 0) + 1)
    }
    const poll: Poll = { heard, answers: new Map(), pending: new Set(shares.keys()) }
    let unmet = this.#parts
    const decide = () => {
      unmet = unmet.filter((part) => !this.#isMet(part, poll, false) || awaitsIntact(part, poll))
      const lost = unmet.find((part) => !this.#isMet(part, poll, true))
      if (unmet.length > 0 && lost === undefined) return
      this.#openPolls--
      if (lost === undefined) this.#result.resolve(this.#resultOf(poll))
      else this.#onLost(lost, poll)
      poll.pending.clear()
    }
    this.#openPolls++
    for (const [id, share] of shares) {
      const limit = limitFor(this.#request.limit, share / this.#parts.length)
      this.#send(id, this.#message(limit, []), (answer) => {
        if (!poll.pending.delete(id)) return
        poll.answers.set(id, answer)
        decide()
      })
    }
  }

  /** Whether a poll has the quorum of a partition. With `isHopeful`, the pending nodes count as if they had answered. */
  #isMet(part: Part, poll: Poll, isHopeful: boolean): boolean {
    const { quorum, replicas, holders, fallbacks } = part
    const hasListed = (id: string) =>
      rowsOf(poll, id, part) !== null || (isHopeful && poll.pending.has(id))
    const isInformed = informedIn(part, poll)
    if (isMetBy(quorum, (id) => hasListed(id) && isInformed(id))) return true
    const { heard } = poll
    if (heard === null) return false
    // A write that has a second copy is on another replica, or on another holder.
    const [silent, ...others] = new Set([...holders.values()].flat().filter((id) => !heard.has(id)))
    const hasAllOthers =
      silent !== undefined &&
      others.length === 0 &&
      replicas.every((id) => id === silent || hasListed(id))
    if (hasAllOthers && isMetBy(quorum, (id) => id !== silent && hasListed(id))) return true
    // A fallback lacks the writes from before the outage, so it must not overtake a replica, or answer without one.
    if (!replicas.some(hasListed)) return false
    if (!isHopeful && replicas.some((id) => poll.pending.has(id) && isInQuorum(quorum, id)))
      return false
    const isReplaced = (id: string) => {
      const fallback = fallbacks.get(id)
      return fallback !== undefined && heard.has(fallback) && this.#hints.get(fallback) !== null
    }
    return isMetBy(quorum, (id) => (hasListed(id) || isReplaced(id)) && isInformed(id))
  }

  #resultOf(poll: Poll): RoundResult {
    const quorums = this.#parts.map((part) => {
      const isInformed = informedIn(part, poll)
      const listed = part.replicas.filter((id) => rowsOf(poll, id, part) !== null)
      // A replica that waits for hints would only differ from the others.
      const suffices = isMetBy(part.quorum, (id) => listed.includes(id) && isInformed(id))
      const hasLoss = listed.some((id) => mayLackWrites(poll, id, part))
      return (suffices && !hasLoss ? listed.filter(isInformed) : listed).flatMap(
        (id) => rowsOf(poll, id, part) ?? []
      )
    })
    const hints = [...this.#hints.values()].filter((answer) => answer !== null)
    return { rows: [...new Set(quorums.flat())], hints, quorums }
  }

  /** A poll cannot reach the quorum of a partition. The round fails unless another poll still may. */
  #onLost(part: Part, poll: Poll): void {
    if (this.#holders === 'unasked' && part.holders.size > 0 && this.#leftMs() > 0)
      return this.#askHolders()
    if (this.#openPolls > 0 || this.#pendingHolders.size > 0) return
    const { replicas, quorum, holders } = part
    const numbers = shortfall(quorum, (id) => rowsOf(poll, id, part) !== null)
    const holder = [...holders.values()].flat().find((id) => !this.#hints.has(id))
    const isLate = this.#leftMs() === 0 || replicas.some((id) => poll.answers.get(id) === 'timeout')
    const mayList = (id: string) => poll.pending.has(id) || rowsOf(poll, id, part) !== null
    if (holder !== undefined && isMetBy(quorum, mayList)) {
      const message = `node ${holder} holds hints for this bucket's replicas and did not list them; retry`
      const details = { ...shortfall(quorum, () => false) }
      this.#result.reject(
        new AnnealError(isLate ? 'timeout' : 'quorum_unavailable', message, details)
      )
    } else if (isLate) {
      this.#result.reject(quorumTimeout('listing', numbers, this.#request.timeoutMs))
    } else {
      const isBehind = (id: string) =>
        typeof poll.answers.get(id) === 'object' && !rowsOf(poll, id, part)
      const behind = replicas.filter(isBehind)
      this.#result.reject(quorumUnavailable(this.#context, 'read', replicas, numbers, behind))
    }
  }

  #message(limit: number, hintsFor: readonly string[]): ListKeysRequest {
    const { range, withDead } = this.#request
    const { bucket, start, reverse } = range
    const [end, nowMs] = [range.end ?? noBytes, this.#context.clock.now()]
    return { kind: 'listKeys', bucket, start, end, reverse, limit, nowMs, hintsFor, withDead }
  }

  /** Calls `done` once, never synchronously, unless the round has ended. */
  #send(
    node: string,
    message: ListKeysRequest,
    done: (answer: KeysListed | ReadFailure) => void
  ): void {
    const asked =
      node === this.#context.selfId ? this.#askSelf(message) : this.#askPeer(node, message)
    asked
      .then((answer) => {
        if (answer === 'unreachable') this.unreachable.add(node)
        if (!this.#isDone) done(answer)
      })
      .catch(this.#result.reject)
  }

  /** Retries once after a ring epoch mismatch. */
  async #askPeer(node: string, message: ListKeysRequest): Promise<KeysListed | ReadFailure> {
    const { peers } = this.#context
    if (!this.#isUp(node)) return 'unreachable'
    for (let isRetry = false; ; isRetry = true) {
      if (this.#leftMs() === 0) return 'timeout'
      const outcome = await peers.ask(node, 'bulk', message, this.#leftMs())
      if (outcome.kind === 'keysListed') {
        // An answer that ends outside the range would keep the listing from advancing.
        const isValid = outcome.last.length === 0 || isInRange(this.#request.range, outcome.last)
        return isValid ? outcome : 'failed'
      }
      const failure = failureOf(outcome)
      if (failure !== 'epoch' || isRetry) return failure
      await new Promise<void>((done) => peers.gossipMetadata(node, this.#leftMs(), done))
    }
  }

  /** This needs a timeout too, because a node that has just started waits for its peers. */
  async #askSelf(message: ListKeysRequest): Promise<KeysListed | ReadFailure> {
    const { timers } = this.#context
    const timeout = Promise.withResolvers<'timeout'>()
    const timer = timers.set(() => timeout.resolve('timeout'), this.#leftMs())
    try {
      return await Promise.race([scanLocal(this.#context, message, null), timeout.promise])
    } catch (thrown) {
      if (thrown instanceof AnnealError || isTransient(thrown)) return 'failed'
      throw thrown
    } finally {
      timers.clear(timer)
    }
  }

  #leftMs(): number {
    return Math.max(0, this.#request.deadlineMs - this.#context.clock.monotonic())
  }
}

/**
 * The number of keys to ask of a node that holds this share of the partitions. The margin is at least four standard
 * deviations, so one round nearly always fills the page.
 */
function limitFor(limit: number, share: number): number {
  const expected = limit * share
  return Math.min(limit, Math.ceil(expected + 4 * Math.sqrt(expected) + 4))
}

function isInQuorum(quorum: Quorum, id: string): boolean {
  return quorum.some(({ replicas }) => replicas.includes(id))
}

/** A node's answer, if it includes the partition. */
function rowsOf({ answers }: Poll, id: string, { partition }: Part): KeysListed | null {
  const answer = answers.get(id)
  return typeof answer === 'object' && answer.served[partition] ? answer : null
}

function mayLackWrites(poll: Poll, id: string, part: Part): boolean {
  return rowsOf(poll, id, part)?.served[part.partition] === servedAfterLoss
}

/**
 * Whether the quorum counts a replica that has lost data, although a pending one could take its place. A listing of one
 * replica promises no overlap anyway.
 */
function awaitsIntact(part: Part, poll: Poll): boolean {
  const { quorum, replicas } = part
  const lossy = replicas.find((id) => mayLackWrites(poll, id, part))
  if (lossy === undefined || isMetBy(quorum, (id) => id === lossy)) return false
  const isIntact = (id: string) => rowsOf(poll, id, part) !== null && !mayLackWrites(poll, id, part)
  return !isMetBy(quorum, isIntact) && isMetBy(quorum, (id) => isIntact(id) || poll.pending.has(id))
}

/** Selects the replicas whose holders had all answered before the poll. */
function informedIn({ holders }: Part, { heard }: Poll): ReplicaFilter {
  return (id) => holders.get(id)?.every((holder) => heard?.has(holder)) ?? true
}
