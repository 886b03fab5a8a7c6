import { equalBytes, noBytes } from '../../../core/bytes.ts'
import { AnnealError } from '../../../core/errors.ts'
import { listingDigestsLevel } from '../../../core/feature-level.ts'
import { mebi } from '../../../core/limits.ts'
import { distinct } from '../../../core/lists.ts'
import { increaseCount } from '../../../core/maps.ts'
import type { TimerHandle } from '../../../core/ports.ts'
import { noteWait, type Trace } from '../../../core/trace.ts'
import { tooLate, withTimeLimit } from '../../../core/waiting.ts'
import { isMetBy } from '../../../ring/quorum.ts'
import { type ReplicaGroup, replicaGroupsOf } from '../../../ring/replica-groups.ts'
import type { QuorumSpec } from '../../../ring/replication.ts'
import { allPartitions, type Ring } from '../../../ring/ring.ts'
import { isTransient } from '../../../storage/rows/damage.ts'
import type { KeyRange } from '../../../storage/rows/key-index.ts'
import { keyOf } from '../../../storage/rows/object-key.ts'
import type { ListKeysRequest } from '../../peers/requests.ts'
import type { Hold } from '../../process/fair-share.ts'
import type { RequestDeadline } from '../../process/request-record.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { type ReadFailure, readFailureOf } from '../peer-outcome.ts'
import { isInQuorum, resolveQuorum, shortfall } from '../quorum.ts'
import { quorumTimeout, quorumUnavailable } from '../quorum-errors.ts'
import {
  hasNoHintHolders,
  hintHoldersOf,
  maySkipHolder,
  noHintHolders,
  patienceMsFor
} from '../read/hint-holders.ts'
import type { PeerLatencies } from '../read/peer-latencies.ts'
import { fastestFirst } from '../read/read-attempt.ts'
import { Fallbacks } from '../sloppy-quorum.ts'
import { digestOfRows, ListedRow, type ListedRows } from './listed-row.ts'
import {
  judgePoll,
  type ListingPoll,
  listedBy,
  type PartitionPlan,
  quorumAnswersOf
} from './listing-poll.ts'
import { isInRange, orderOf, scanLocal } from './local-scan.ts'

/** The small rows that one round brings have about this many bytes at most. */
const roundObjectBytesMax = 2 * mebi

type Answer = ListedRows | ReadFailure

export interface ListingOptions {
  readonly r: QuorumSpec
  /** Whether fallbacks may count for unreachable replicas. */
  readonly sloppy: boolean
  /** The time limit of one page. */
  readonly timeoutMs: number
  /** Nodes that do not count towards the quorum. */
  readonly without?: readonly string[]
  readonly trace?: Trace | undefined
  /** See `RequestOptions`. */
  readonly onMinority?: (() => void) | undefined
}

export interface PageRequest extends ListingOptions {
  readonly range: KeyRange
  /** From 1 to `listLimitMax`. */
  readonly limit: number
  /** Includes the keys that have only tombstones or expired values, and fills in the `versions` of all keys. */
  readonly withDead: boolean
  /** Fills in the `versions` of the keys, with their content types and metadata. It excludes `withDead`. */
  readonly withDetails?: boolean
  /** Asks for the small rows on which the quorum agrees, and for consistent ones that are chosen. They count against this hold, which the caller releases. */
  readonly valueMemory?: Hold | undefined
}

/** `limit` is the number of keys that the page still lacks. */
export interface ListingRoundRequest extends PageRequest {
  readonly deadline: RequestDeadline
  /** Those of earlier rounds of a similar size. */
  readonly latencies: PeerLatencies
}

export interface ListingRoundResult {
  readonly rows: readonly ListedRows[]
  readonly hints: readonly ListedRows[]
  /** Returns the answers in `rows` that make up the quorum of a key. */
  quorumOf(row: ListedRow): readonly ListedRows[]
}

/**
 * Collects answers until every partition has a read quorum. It first asks as few replicas as that takes, and the others too
 * if one of those is late or lacks a partition. It plans by groups of replicas, unless hints or faults make the partitions differ.
 *
 * The rules for hints are those of a read. A replica for which hints exist counts only if their holders answered before
 * it was asked. That costs a second round trip, so the holders are asked only if the other replicas cannot make the
 * quorum, or are late.
 */
export class ListingRound {
  /** The nodes that counted as up, and turned out to be unreachable. */
  readonly unreachable: Set<string>
  readonly #context: CoordinatorContext
  readonly #request: ListingRoundRequest
  readonly #ring: Ring
  readonly #usesFallbacks: boolean
  #parts: readonly PartitionPlan[]
  readonly #result = Promise.withResolvers<ListingRoundResult>()
  /** The holders that have answered. The value is null for one that may be skipped. */
  readonly #hints = new Map<string, ListedRows | null>()
  #holders: 'unasked' | 'asked' | 'late' = 'unasked'
  readonly #pendingHolders = new Set<string>()
  #openPolls = 0
  #timer: TimerHandle | null = null
  #speculation: TimerHandle | null = null
  /** Resolves when the nodes that were asked first are late. */
  readonly #late = Promise.withResolvers<ReadFailure>()
  #isDone = false

  /** With `failed`, fallbacks count for the replicas that this earlier round could not reach. Errors: `bad_parameter`. */
  constructor(
    context: CoordinatorContext,
    request: ListingRoundRequest,
    failed: ListingRound | null
  ) {
    this.#context = context
    this.#request = request
    this.#ring = context.cluster.ring
    this.#usesFallbacks = failed !== null
    this.unreachable = new Set(failed?.unreachable ?? request.without)
    this.#parts =
      failed === null && hasNoHintHolders(context)
        ? replicaGroupsOf(context.cluster.ring).groups.map((group) => this.#plan(group))
        : this.#planEach()
  }

  /** Errors: `quorum_unavailable`, `timeout`, `overloaded`. */
  async run(): Promise<ListingRoundResult> {
    const isReachable = this.#isReachable
    for (const { replicas, quorum, fallbacks } of this.#parts) {
      const canAnswer = (id: string) => isReachable(id) || fallbacks.has(id)
      if (isMetBy(quorum, canAnswer) && replicas.some(isReachable)) continue
      throw quorumUnavailable(this.#context, 'read', replicas, shortfall(quorum, isReachable))
    }
    const needsHints = ({ quorum, holders }: PartitionPlan) =>
      !isMetBy(quorum, (id) => isReachable(id) && !holders.has(id))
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
      this.#context.timers.clear(this.#timer)
      this.#context.timers.clear(this.#speculation)
    }
  }

  readonly #isReachable = (id: string) => this.#context.isRunning(id) && !this.unreachable.has(id)

  #planEach(): PartitionPlan[] {
    return allPartitions(this.#context.cluster.ring).map((partition) =>
      this.#plan({ partition, size: 1 })
    )
  }

  /** Gives each partition the plan of its group. */
  #splitGroups(): void {
    const groups = this.#parts
    if (groups.length === this.#ring.partitions) return
    this.#parts = replicaGroupsOf(this.#ring).indexes.flatMap((index, partition) => {
      const group = groups[index]
      return group === undefined ? [] : { ...group, partition, size: 1 }
    })
  }

  #plan({ partition, size }: ReplicaGroup): PartitionPlan {
    const context = this.#context
    const replicas = context.cluster.ring.replicas(partition)
    const quorum = resolveQuorum(context, 'r', this.#request.r, partition)
    const fallbacks = new Map<string, string>()
    if (this.#usesFallbacks) {
      const unused = Fallbacks.of(context, partition, this.#isReachable)
      for (const replica of replicas.filter((id) => !this.#isReachable(id))) {
        const node = unused.take(replica)
        if (node !== null) fallbacks.set(replica, node)
      }
    }
    const all = hintHoldersOf(context, partition)
    const counts = ([replica]: [string, unknown]) =>
      this.#isReachable(replica) || fallbacks.has(replica)
    const holders = new Map([...all].filter(counts))
    return { partition, size, replicas, quorum, holders, fallbacks }
  }

  /** Maps each holder and fallback to the replicas whose hints it must list. */
  #targetsByHolder(): Map<string, Set<string>> {
    const targets = new Map<string, Set<string>>()
    const add = (holder: string, replica: string) =>
      targets.getOrInsertComputed(holder, () => new Set<string>()).add(replica)
    for (const { holders, fallbacks, replicas } of this.#parts) {
      for (const [replica, ids] of holders) for (const id of ids) add(id, replica)
      for (const id of fallbacks.values()) for (const replica of replicas) add(id, replica)
    }
    return targets
  }

  #afterPatience(holders: readonly string[], onLate: () => void): void {
    const context = this.#context
    const patienceMs = Math.max(
      ...holders.map((id) => patienceMsFor(context, id, this.#request.deadline.leftMs))
    )
    context.timers.clear(this.#timer)
    this.#timer = context.timers.set(onLate, patienceMs)
  }

  /** Asks the holders, and polls the replicas after the last answer. Once a holder is late, every answer starts a poll. */
  #askHolders(): void {
    this.#holders = 'asked'
    const targets = this.#targetsByHolder()
    if (targets.size === 0) return this.#poll()
    for (const [holder, replicas] of targets) {
      this.#pendingHolders.add(holder)
      this.#receive(
        holder,
        this.#ask(holder, { ...this.#message(1, []), hintsFor: [...replicas] }),
        (answer) => {
          this.#pendingHolders.delete(holder)
          if (typeof answer === 'object') this.#hints.set(holder, answer)
          else if (maySkipHolder(answer)) this.#hints.set(holder, null)
          if (this.#holders === 'late' || this.#pendingHolders.size === 0) this.#poll()
        }
      )
    }
    this.#afterPatience([...targets.keys()], () => {
      this.#holders = 'late'
      if (this.#pendingHolders.size > 0) this.#poll()
    })
  }

  #poll(): void {
    const { clock, timers } = this.#context
    const { deadline, latencies, trace } = this.#request
    const heard = this.#holders === 'unasked' ? null : new Set(this.#hints.keys())
    const shares = new Map<string, number>()
    for (const { replicas, quorum, size } of this.#parts) {
      // Only a silent holder makes it necessary to ask a region that the quorum does not name.
      const isNeeded = (id: string) => heard !== null || isInQuorum(quorum, id)
      for (const id of replicas) if (isNeeded(id)) increaseCount(shares, id, size)
    }
    const all = this.#inOrder([...shares.keys()])
    const first = heard === null ? this.#fewest(all) : all
    const awaited = new Set(heard === null ? this.#targetsByHolder().keys() : this.#pendingHolders)
    const poll: ListingPoll = { heard, awaited, answers: new Map(), pending: new Set() }
    const asked = new Map<string, Promise<Answer>>()
    let isOpen = true
    /** Starts the time after which the first nodes are late. Assigned to a field, V8 would create it in the old heap, where it keeps all rows alive. */
    const planSpeculation = () => {
      const delayMs = Math.min(latencies.speculationDelayMs(all, first), deadline.leftMs / 2)
      timers.clear(this.#speculation)
      this.#speculation = timers.set(() => {
        this.#late.resolve('timeout')
        all.forEach(ask)
      }, delayMs)
    }
    const ask = (id: string) => {
      if (!isOpen || poll.pending.has(id) || poll.answers.has(id)) return
      poll.pending.add(id)
      const sentMs = clock.monotonic()
      const share = (shares.get(id) ?? 0) / this.#ring.partitions
      const message = this.#message(share, first)
      // A node that is asked later stands in for a late or failed one, so it must not wait for that one's keys.
      const mayCompare = first.length < all.length && first.includes(id)
      const twin = mayCompare ? asked.get(this.#twinOf(id, first)) : undefined
      const answering = twin
        ? this.#askForDigest(id, message, twin, planSpeculation)
        : this.#ask(id, message)
      asked.set(id, answering)
      this.#receive(id, answering, (answer) => {
        if (!isOpen) return
        poll.pending.delete(id)
        poll.answers.set(id, answer)
        noteWait(trace, id, clock.monotonic() - sentMs)
        if (typeof answer !== 'object' || !answer.servesAll) all.forEach(ask)
        if (typeof answer === 'object' && !answer.servesAll) this.#splitGroups()
        isOpen = !this.#decide(poll)
      })
    }
    this.#openPolls++
    first.forEach(ask)
    if (first.length < all.length) planSpeculation()
  }

  /** Orders nodes as a read does. Equal ones begin after this node, so that the coordinators ask different peers. */
  #inOrder(ids: readonly string[]): string[] {
    const { selfId } = this.#context
    const rotated = ids.toSorted().sort((a, b) => Number(a < selfId) - Number(b < selfId))
    return fastestFirst(this.#context, rotated, noHintHolders)
  }

  /** Selects the first of the nodes that together make every quorum without hints. */
  #fewest(ordered: readonly string[]): string[] {
    const chosen = new Set<string>()
    for (const { quorum, holders } of this.#parts) {
      for (const { replicas, needed } of quorum) {
        const able = ordered.filter(
          (id) => replicas.includes(id) && this.#isReachable(id) && !holders.has(id)
        )
        const lacking = needed - able.filter((id) => chosen.has(id)).length
        for (const id of able.filter((one) => !chosen.has(one)).slice(0, Math.max(0, lacking)))
          chosen.add(id)
      }
    }
    return ordered.filter((id) => chosen.has(id))
  }

  /** Ends the poll if it has all quorums, or cannot get one of them. Returns whether it has ended. */
  #decide(poll: ListingPoll): boolean {
    const verdicts = this.#parts.map((part) => judgePoll(part, poll, this.#hints))
    const lost = this.#parts[verdicts.indexOf('lost')]
    if (lost === undefined && verdicts.includes('waiting')) return false
    this.#openPolls--
    if (lost === undefined) this.#result.resolve(this.#resultOf(poll))
    else this.#onLost(lost, poll)
    return true
  }

  #resultOf(poll: ListingPoll): ListingRoundResult {
    const quorums = this.#parts.map((part) => quorumAnswersOf(part, poll))
    const hints = [...this.#hints.values()].filter((answer) => answer !== null)
    const indexOf = ({ key, objectKey }: ListedRow) => {
      if (quorums.length === 1) return 0
      const partition = this.#context.partitionOf(
        objectKey ?? keyOf(this.#request.range.bucket, key)
      )
      const isSplit = quorums.length === this.#ring.partitions
      return isSplit ? partition : (replicaGroupsOf(this.#ring).indexes[partition] ?? 0)
    }
    return { rows: distinct(quorums.flat()), hints, quorumOf: (row) => quorums[indexOf(row)] ?? [] }
  }

  /** A poll cannot reach the quorum of a partition. The round fails unless another poll still may. */
  #onLost(part: PartitionPlan, poll: ListingPoll): void {
    if (this.#holders === 'unasked' && part.holders.size > 0 && this.#request.deadline.leftMs > 0)
      return this.#askHolders()
    if (this.#openPolls > 0 || this.#pendingHolders.size > 0) return
    const { replicas, quorum, holders } = part
    const hasListed = (id: string) => listedBy(poll, id, part) !== null
    const numbers = shortfall(quorum, hasListed)
    const holder = [...holders.values()].flat().find((id) => !this.#hints.has(id))
    const isLate =
      this.#request.deadline.leftMs === 0 ||
      replicas.some((id) => poll.answers.get(id) === 'timeout')
    const mayList = (id: string) => poll.pending.has(id) || hasListed(id)
    if (holder !== undefined && isMetBy(quorum, mayList)) {
      const message = `node ${holder} holds hints for this bucket's replicas and did not list them; retry`
      const details = shortfall(quorum, () => false)
      this.#result.reject(
        new AnnealError(isLate ? 'timeout' : 'quorum_unavailable', message, details)
      )
    } else if (isLate) {
      const silent = replicas.filter(
        (id) => poll.pending.has(id) || poll.answers.get(id) === 'timeout'
      )
      this.#result.reject(quorumTimeout('listing', numbers, this.#request.timeoutMs, silent))
    } else {
      const isBehind = (id: string) => typeof poll.answers.get(id) === 'object' && !hasListed(id)
      const behind = replicas.filter(isBehind)
      this.#result.reject(quorumUnavailable(this.#context, 'read', replicas, numbers, behind))
    }
  }

  /** Returns the request for a node that holds this share of the partitions. */
  #message(share: number, senders: readonly string[]): ListKeysRequest {
    const { clock } = this.#context
    const { range, withDead, withDetails = false, limit, deadline, valueMemory } = this.#request
    const wantsValues = valueMemory !== undefined
    return {
      kind: 'listKeys',
      bucket: range.bucket,
      start: range.start,
      end: range.end ?? noBytes,
      reverse: range.reverse,
      limit: limitFor(limit, share),
      nowMs: clock.now(),
      hintsFor: [],
      withDead,
      withDetails,
      senders: wantsValues || withDetails ? senders : [],
      objectBytes: wantsValues ? Math.ceil(share * roundObjectBytesMax) : 0,
      // The rest of the time is for the waits in the queues, and for the keys that must be read.
      workMs: Math.ceil(deadline.leftMs / 4)
    }
  }

  /** Returns the first of the nodes that has the same partitions as this one, which may be the node itself. */
  #twinOf(node: string, nodes: readonly string[]): string {
    if (this.#context.cluster.featureLevel < listingDigestsLevel) return node
    const isTwin = (id: string) =>
      this.#parts.every(({ replicas }) => replicas.includes(id) === replicas.includes(node))
    return nodes.find(isTwin) ?? node
  }

  #ask(node: string, message: ListKeysRequest): Promise<Answer> {
    return node === this.#context.selfId ? this.#askSelf(message) : this.#askPeer(node, message)
  }

  /** Asks a node only for a digest. It takes the keys from the answer of its twin if they are equal, and otherwise asks again. */
  async #askForDigest(
    node: string,
    message: ListKeysRequest,
    twin: Promise<Answer>,
    onAskedAgain: () => void
  ): Promise<Answer> {
    const answer = await this.#ask(node, { ...message, kind: 'digestKeys' })
    if (typeof answer !== 'object') return answer
    const other = await Promise.race([twin, this.#late.promise])
    if (typeof other === 'object' && equalBytes(digestOfRows(other), answer.digest))
      return { ...answer, keys: other.keys }
    if (this.#isDone) return 'failed'
    onAskedAgain()
    return this.#ask(node, message)
  }

  /** Calls `done` once, never synchronously, unless the round has ended. */
  #receive(node: string, answering: Promise<Answer>, done: (answer: Answer) => void): void {
    answering
      .then((answer) => {
        if (answer === 'unreachable') this.unreachable.add(node)
        if (!this.#isDone) done(answer)
      })
      .catch(this.#result.reject)
  }

  /** Retries once after a ring epoch mismatch. */
  async #askPeer(node: string, message: ListKeysRequest): Promise<Answer> {
    const { peers, clock } = this.#context
    const { range } = this.#request
    const order = orderOf(range)
    if (!this.#isReachable(node)) return 'unreachable'
    for (let isRetry = false; ; isRetry = true) {
      if (this.#request.deadline.leftMs === 0) return 'timeout'
      const sentMs = clock.monotonic()
      const outcome = await peers.ask(node, 'bulk', message, this.#request.deadline.leftMs)
      if (outcome.kind === 'keysListed') {
        if (message.hintsFor.length === 0)
          this.#request.latencies.observe(node, clock.monotonic() - sentMs)
        // An answer that ends outside the range would keep the listing from advancing.
        const isValid = outcome.last.length === 0 || isInRange(range, outcome.last)
        const keys = outcome.keys.filter(({ key }) => isInRange(range, key)).map(ListedRow.ofPeer)
        const isOrdered = keys.every(
          ({ key }, i) => i === 0 || order(keys[i - 1]?.key ?? key, key) < 0
        )
        return isValid && isOrdered ? { ...outcome, keys } : 'failed'
      }
      const failure = readFailureOf(outcome)
      if (failure !== 'epoch' || isRetry) return failure
      await this.#context.peers.mergeMetadata(node, this.#request.deadline.leftMs)
    }
  }

  /** This needs a timeout too, because a node that has just started waits for its peers. */
  async #askSelf(message: ListKeysRequest): Promise<Answer> {
    const context = this.#context
    try {
      const listed = await withTimeLimit(
        context.deadlines,
        this.#request.deadline.leftMs,
        scanLocal(context, message, null)
      )
      return listed === tooLate ? 'timeout' : listed
    } catch (thrown) {
      if (thrown instanceof AnnealError || isTransient(thrown)) return 'failed'
      throw thrown
    }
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
