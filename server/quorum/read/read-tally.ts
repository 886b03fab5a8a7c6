import { assert } from '../../../core/assert.ts'
import { equalBytes } from '../../../core/bytes.ts'
import { isMetBy, type Quorum, type ReplicaFilter } from '../../../ring/quorum.ts'
import { merge } from '../../../storage/versions/merge.ts'
import {
  type ConflictMode,
  hashObject,
  type Version,
  type Versions
} from '../../../storage/versions/version.ts'
import type { ReadFailure } from '../peer-outcome.ts'
import { isInQuorum, type QuorumNumbers, shortfall } from '../quorum.ts'

/** One node's answer to a read. `damaged`: the replica cannot read its row and needs a copy. */
export type ReadAnswer = VersionsAnswer | { readonly kind: 'damaged' | ReadFailure }

export interface VersionsAnswer {
  readonly kind: 'versions'
  readonly versions: Versions
  readonly objectHash: Uint8Array
  /** The name of the peer's watermark. Absent for the coordinator's own copy. */
  readonly watermark?: Uint8Array
  /** The node has evidence that it has lost data. */
  readonly mayLackWrites?: boolean
}

/** Versions found for a replica: in its own row, or in a hint on another node. */
interface Copy {
  readonly replica: string
  readonly answer: VersionsAnswer
  readonly isHint: boolean
}

export type ReadDecision =
  | { readonly kind: 'wait' }
  | { readonly kind: 'ask'; readonly replicas: readonly string[] }
  | { readonly kind: 'answer'; readonly versions: Versions }
  | { readonly kind: 'fail'; readonly timedOut: boolean }

const wait: ReadDecision = { kind: 'wait' }

/**
 * Counts the answers to one read and decides whether to wait, ask more replicas, answer or fail,
 * like riak_kv_get_core. It never answers before a quorum of distinct replicas has.
 */
export class ReadTally {
  readonly mode: ConflictMode
  readonly #replicas: readonly string[]
  readonly #quorum: Quorum
  readonly #countsDamaged: boolean
  /** Has an entry for each replica that was asked. */
  readonly #answers = new Map<string, ReadAnswer | { readonly kind: 'awaited' }>()
  /** The replicas for which a fallback has answered. */
  readonly #replaced = new Set<string>()
  readonly #copies: Copy[] = []
  /** Set by an `answer` or `fail` decision, and cleared only by `widen`. */
  #isDecided = false
  /** Raised above the quorum by `widen`. */
  #answersMin = 0

  /** `replicas` are in the order in which to ask them. */
  constructor(
    replicas: readonly string[],
    quorum: Quorum,
    mode: ConflictMode,
    countsDamaged = false
  ) {
    this.#replicas = replicas
    this.#quorum = quorum
    this.mode = mode
    this.#countsDamaged = countsDamaged
  }

  get asked(): number {
    return this.#answers.size
  }

  /** The number of answers with versions. */
  get answered(): number {
    return this.#replicas.filter((id) => this.#stateOf(id) === 'versions').length
  }

  /** The number of those answers that came from fallbacks. */
  get hinted(): number {
    return this.answered - this.replicasWith('versions').length
  }

  /** Whether the replicas' own answers fall short of the quorum, so that it needs those of fallbacks. */
  get isSloppy(): boolean {
    return this.#replaced.size > 0 && !isMetBy(this.#quorum, this.#countsItself)
  }

  /** Whether no answer is outstanding. */
  get isComplete(): boolean {
    return !this.#replicas.some((id) => this.#stateOf(id) === 'awaited')
  }

  /** Whether every replica that was asked has answered with the same versions. */
  get isUnanimous(): boolean {
    return this.answered === this.asked && this.differing().length === 0
  }

  /** The numbers for an error message, without fallbacks. */
  get shortfall(): QuorumNumbers {
    return shortfall(this.#quorum, this.#countsItself, (id) => this.#stateOf(id) !== 'unasked')
  }

  /** As `shortfall`, but counts the replicas that could still answer. */
  get shortfallAtBest(): QuorumNumbers {
    return shortfall(this.#quorum, (id) => this.#mayCount(id) && !this.#replaced.has(id))
  }

  /** Returns the replicas to ask first: just enough for the quorum, or all that can count for it. */
  start(all: boolean): readonly string[] {
    return this.#ask(all ? this.unasked() : this.#missing())
  }

  /** Records an answer. A fallback's answer counts for the quorum, but says nothing about the replica's row. */
  record(replica: string, answer: ReadAnswer, byFallback: boolean): void {
    if (this.#stateOf(replica) !== 'awaited') return
    if (byFallback) this.#replaced.add(replica)
    this.#answers.set(replica, answer)
    if (answer.kind === 'versions') this.#copies.push({ replica, answer, isHint: byFallback })
  }

  /** Records an answer and decides what to do next. */
  add(replica: string, answer: ReadAnswer, byFallback = false): ReadDecision {
    if (this.#stateOf(replica) !== 'awaited') return wait
    this.record(replica, answer, byFallback)
    if (this.#isDecided) return wait
    const decision = this.#decide()
    this.#isDecided = decision.kind === 'answer' || decision.kind === 'fail'
    return decision
  }

  /** Adds hints for a replica to the result. They do not count for the quorum. */
  addHints(replica: string, answer: VersionsAnswer): void {
    if (answer.versions.length > 0) this.#copies.push({ replica, answer, isHint: true })
  }

  /** The replicas that were not asked yet and whose group still lacks answers. */
  unasked(): string[] {
    const unmet = this.#quorum.filter((group) => !isMetBy([group], this.#counts))
    return this.#replicas.filter(
      (id) => this.#stateOf(id) === 'unasked' && (unmet.length === 0 || isInQuorum(unmet, id))
    )
  }

  /** Returns at most one more replica to ask, because another is slow. */
  speculate(isEligible: ReplicaFilter): readonly string[] {
    return this.#ask(this.unasked().filter(isEligible).slice(0, 1))
  }

  /** Requires one more answer. Returns the replicas to ask, or null if all have answered. */
  widen(): readonly string[] | null {
    if (this.isComplete && this.asked === this.#replicas.length) return null
    this.#isDecided = false
    this.#answersMin = this.answered + 1
    return this.isComplete ? this.#ask(this.unasked().slice(0, 1)) : []
  }

  /**
   * Whether the quorum counts a replica that has lost data, although another has yet to answer. A and B confirm a write,
   * A loses its disk, and A and C would answer "not found". A would also say that of every key to a read of one replica.
   */
  reliesOnLossyReplica(isRunning: ReplicaFilter): boolean {
    const isLossy = (id: string) => {
      const answer = this.#answers.get(id)
      return answer?.kind === 'versions' && answer.mayLackWrites
    }
    const isOpen = (id: string) =>
      isRunning(id) && ['unasked', 'awaited'].includes(this.#stateOf(id))
    return (
      this.#replicas.some(isLossy) &&
      !isMetBy(this.#quorum, (id) => this.#counts(id) && !isLossy(id)) &&
      this.#quorum.some(({ replicas }) => replicas.some(isOpen))
    )
  }

  /** Returns all copies if any two differ, otherwise none. */
  differing(): readonly Copy[] {
    const [first, ...others] = this.#copies.map(({ answer }) => answer.objectHash)
    return first && others.some((hash) => !equalBytes(hash, first)) ? this.#copies : []
  }

  /** Merges all copies so far, optionally only the versions that pass `keep`. */
  merged(keep?: (version: Version) => boolean): Versions {
    let merged: Versions = []
    let firstHash: Uint8Array | null = null
    for (const { answer } of this.#copies) {
      if (firstHash !== null && equalBytes(firstHash, answer.objectHash)) continue
      merged = merge(merged, keep ? answer.versions.filter(keep) : answer.versions, this.mode)
      firstHash ??= answer.objectHash
    }
    return merged
  }

  /** The replicas that gave this kind of answer themselves. */
  replicasWith(kind: ReadAnswer['kind']): string[] {
    return this.#replicas.filter((id) => this.#stateOf(id) === kind && !this.#replaced.has(id))
  }

  /**
   * The damaged replicas to repair with `merged`. An empty object clears a damaged row, so it is
   * sent only if every replica has answered and none holds the key.
   */
  damaged(merged: Versions): string[] {
    const damaged = this.replicasWith('damaged')
    if (damaged.length === 0 || merged.length > 0) return damaged
    const answered = damaged.length + this.replicasWith('versions').length
    return answered === this.#replicas.length ? damaged : []
  }

  /** Returns the replicas to repair with `merged`: the damaged replicas, and the replicas with a different row. */
  stale(merged: Versions): string[] {
    const stale = this.damaged(merged)
    if (merged.length === 0) return stale
    const hash = hashObject(merged)
    const rows = this.#copies.filter(({ isHint }) => !isHint)
    const different = rows.filter(({ answer }) => !equalBytes(answer.objectHash, hash))
    return [...stale, ...different.map(({ replica }) => replica)]
  }

  #stateOf(replica: string) {
    return this.#answers.get(replica)?.kind ?? 'unasked'
  }

  readonly #counts: ReplicaFilter = (replica) => {
    const kind = this.#stateOf(replica)
    return kind === 'versions' || (this.#countsDamaged && kind === 'damaged')
  }

  readonly #countsItself: ReplicaFilter = (id) => this.#counts(id) && !this.#replaced.has(id)

  readonly #mayCount: ReplicaFilter = (id) => {
    const state = this.#stateOf(id)
    return state === 'unasked' || state === 'awaited' || this.#counts(id)
  }

  #decide(): ReadDecision {
    if (isMetBy(this.#quorum, this.#counts) && this.answered >= this.#answersMin) {
      return this.#answer()
    }
    if (!isMetBy(this.#quorum, this.#mayCount)) return this.#fail()
    return this.#askOrWait(this.#missing()) ?? this.#answer()
  }

  /**
   * Decides whether the answers so far may be returned. Fallbacks hold only the writes since an outage began, so they
   * alone cannot say "not found", and they must not overtake a replica. Otherwise A and B confirm a write, A dies, and
   * C and a fallback answer before B.
   */
  #answer(): ReadDecision {
    const needsFallbacks = this.isSloppy
    const pending = needsFallbacks
      ? this.#askOrWait(this.unasked().filter((id) => isInQuorum(this.#quorum, id)))
      : null
    if (pending !== null) return pending
    const versions = this.merged()
    const onlyFallbacks = needsFallbacks && this.hinted === this.answered
    if (versions.length > 0 || !onlyFallbacks) return { kind: 'answer', versions }
    return this.#askOrWait(this.unasked().slice(0, 1)) ?? this.#fail()
  }

  #fail(): ReadDecision {
    const timedOut = this.#answers.values().some(({ kind }) => kind === 'timeout')
    return { kind: 'fail', timedOut }
  }

  /** Asks these replicas, or waits for outstanding answers. Returns null if no further answer can arrive. */
  #askOrWait(replicas: readonly string[]): ReadDecision | null {
    if (replicas.length > 0) return { kind: 'ask', replicas: this.#ask(replicas) }
    return this.isComplete ? null : wait
  }

  /** The replicas to ask now so that every group can still be met. */
  #missing(): string[] {
    const missing: string[] = []
    for (const { replicas, needed } of this.#quorum) {
      let lacking = needed
      // The groups of two layouts overlap, so a replica may be chosen already.
      const isAsked = (id: string) => this.#stateOf(id) !== 'unasked' || missing.includes(id)
      for (const id of replicas) if (isAsked(id) && this.#mayCount(id)) lacking--
      for (const id of this.#replicas) {
        if (lacking > 0 && !isAsked(id) && replicas.includes(id)) {
          missing.push(id)
          lacking--
        }
      }
    }
    return missing
  }

  #ask(replicas: readonly string[]): readonly string[] {
    for (const replica of replicas) {
      assert(!this.#answers.has(replica), 'a read asks each replica once')
      this.#answers.set(replica, { kind: 'awaited' })
    }
    return replicas
  }
}
