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
  /** By replica: the node that has acknowledged its hint. No node appears twice. */
  readonly #hints = new Map<string, string>()
  #isOnCoordinator = false

  constructor(replicas: readonly string[], quorum: Quorum) {
    this.replicas = replicas
    this.quorum = quorum
  }

  get acknowledged(): number {
    return this.replicas.filter(this.counts).length
  }

  get hinted(): number {
    return this.#hints.size
  }

  /** Whether the replica or its fallback has acknowledged. */
  readonly counts: ReplicaFilter = (replica) =>
    this.#answers.get(replica) === 'acknowledged' || this.#hints.has(replica)

  readonly mayCount: ReplicaFilter = (replica) =>
    !this.#answers.has(replica) || this.counts(replica)

  add(replica: string, answer: WriteAnswer): WriteDecision {
    if (this.replicas.includes(replica) && !this.counts(replica)) this.#answers.set(replica, answer)
    return this.#decide()
  }

  /** Records that `node` has stored a hint for the replica. */
  addFallback(replica: string, node: string): WriteDecision {
    const isRepeat = this.#hints.values().some((holder) => holder === node)
    if (!isRepeat && !this.counts(replica)) this.#hints.set(replica, node)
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
        this.#hints.size === 0 ||
        this.#isOnCoordinator ||
        this.#answers.values().some((answer) => answer === 'acknowledged')
      if (isSafe) return 'acknowledged'
      if (this.replicas.some((id) => !this.#answers.has(id) && !this.#hints.has(id))) return 'wait'
    } else if (isMetBy(this.quorum, this.mayCount)) return 'wait'
    return [...this.#answers.values()].includes('timeout') ? 'timeout' : 'failed'
  }
}
