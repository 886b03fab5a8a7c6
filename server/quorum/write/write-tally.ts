import { isMetBy, type Quorum, type ReplicaFilter } from '../../../ring/quorum.ts'

/** After `timeout` the replica may still have stored the write. */
export type WriteAnswer = 'acknowledged' | 'failed' | 'timeout'
export type WriteDecision = 'wait' | WriteAnswer

/**
 * Counts the durable acknowledgements of one write in one ring epoch, and decides whether it has its quorum.
 * Each replica counts once, itself or through a fallback, and no node counts twice.
 */
export class WriteTally {
  readonly replicas: readonly string[]
  readonly quorum: Quorum
  /** The latest answer of each replica. */
  readonly #answers = new Map<string, WriteAnswer>()
  /** Acknowledged hints. No replica and no node appears twice. */
  readonly #hints: { readonly replica: string; readonly node: string }[] = []
  #isOnCoordinator = false

  constructor(replicas: readonly string[], quorum: Quorum) {
    this.replicas = replicas
    this.quorum = quorum
  }

  get acknowledged(): number {
    return this.replicas.filter(this.counts).length
  }

  get hinted(): number {
    return this.#hints.length
  }

  /** Whether the replica or its fallback has acknowledged. */
  readonly counts: ReplicaFilter = (replica) =>
    this.#answers.get(replica) === 'acknowledged' || this.#isHinted(replica)

  mayCount(replica: string): boolean {
    return !this.#answers.has(replica) || this.counts(replica)
  }

  add(replica: string, answer: WriteAnswer): WriteDecision {
    if (this.replicas.includes(replica) && !this.counts(replica)) this.#answers.set(replica, answer)
    return this.#decide()
  }

  /** Records that `node` has stored a hint for the replica. */
  addFallback(replica: string, node: string): WriteDecision {
    const isRepeat = this.#hints.some((hint) => hint.node === node || hint.replica === replica)
    if (!isRepeat && !this.counts(replica)) this.#hints.push({ replica, node })
    return this.#decide()
  }

  /** Records that a coordinator that is not a replica has stored the write. */
  addCoordinatorHints(): WriteDecision {
    this.#isOnCoordinator = true
    return this.#decide()
  }

  #decide(): WriteDecision {
    if (isMetBy(this.quorum, this.counts)) {
      // Whether a replica or the coordinator has the write. Hints on peers alone must not acknowledge it. If the
      // coordinator then died, the watermark would pass all dots of its incarnation, and the late hint would be quarantined
      // as resurrected.
      const isSafe =
        this.#hints.length === 0 ||
        this.#isOnCoordinator ||
        this.#answers.values().some((answer) => answer === 'acknowledged')
      if (isSafe) return 'acknowledged'
      if (this.replicas.some((id) => !this.#answers.has(id) && !this.#isHinted(id))) return 'wait'
    } else if (isMetBy(this.quorum, (id) => this.mayCount(id))) return 'wait'
    return [...this.#answers.values()].includes('timeout') ? 'timeout' : 'failed'
  }

  #isHinted(replica: string): boolean {
    return this.#hints.some((hint) => hint.replica === replica)
  }
}
