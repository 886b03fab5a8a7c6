import { mark } from '../../../core/coverage-marks.ts'
import { getOrCreate } from '../../../core/maps.ts'
import { tooLate, withTimeLimit } from '../../../core/waiting.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { maySkipHolder, patienceMsFor } from './hint-holders.ts'
import type { NodeReads } from './node-reads.ts'
import type { ReadDeadline } from './read-attempt.ts'
import type { ReadPlan } from './read-plan.ts'
import type { ReadAnswer, ReadTally } from './read-tally.ts'

/** The answer that counts for a replica whose hints could not be read. Null if they were read. */
type HintFailure = ReadAnswer | null

/**
 * Adds the hints for a key to the tally of one read. A replica that has missed writes counts only together with those
 * hints. The holders answer before the replica is asked, so a hint that is delivered in between is found on the replica.
 */
export class HintReads {
  readonly #context: CoordinatorContext
  readonly #deadline: ReadDeadline
  readonly #plan: ReadPlan
  readonly #nodes: NodeReads
  readonly #tally: ReadTally
  /** By holder. One read returns the hints for all replicas. */
  readonly #reads = new Map<string, Promise<HintFailure>>()
  /** By holder. A wait ends with the holder's answer, or with the answers of the nodes that were asked in its place. */
  readonly #waits = new Map<string, Promise<HintFailure>>()

  constructor(
    context: CoordinatorContext,
    deadline: ReadDeadline,
    plan: ReadPlan,
    nodes: NodeReads,
    tally: ReadTally
  ) {
    this.#context = context
    this.#deadline = deadline
    this.#plan = plan
    this.#nodes = nodes
    this.#tally = tally
  }

  /** Reads the hints for one replica from all their holders. Errors: EpochMismatch. */
  async readFor(replica: string): Promise<HintFailure> {
    mark('a read asks the hint holders before a replica')
    // The answer of the replica's fallback contains all its hints anyway.
    const node = this.#plan.nodeFor(replica)
    const holders = this.#plan.hintHolders.get(replica)?.filter((id) => id !== node) ?? []
    const waits = holders.map((id) =>
      getOrCreate(this.#waits, id, () => this.#awaitHolder(id, replica))
    )
    return (await Promise.all(waits)).find(Boolean) ?? null
  }

  /**
   * Waits for a holder. If it is late or fails, all replicas and all other holders are asked instead. A write that has a
   * second copy is on one of them.
   */
  async #awaitHolder(holder: string, replica: string): Promise<HintFailure> {
    const { deadlines, slowPeers } = this.#context
    const reading = this.#readHolder(holder, replica)
    const patienceMs = patienceMsFor(this.#context, holder, this.#deadline.leftMs)
    const inTime = await withTimeLimit(deadlines, patienceMs, reading)
    if (inTime === null) return null
    if (inTime === tooLate && !slowPeers.has(holder)) slowPeers.add(holder)
    const others = this.#readAllBut(holder)
    // Either source is enough, so the wait fails only if both do.
    const holderAnswers = reading.then((failure) => failure === null)
    const isCovered =
      (await Promise.race([holderAnswers, others])) || (await holderAnswers) || (await others)
    return isCovered ? null : reading
  }

  #readHolder(holder: string, replica: string): Promise<HintFailure> {
    return getOrCreate(this.#reads, holder, async (): Promise<HintFailure> => {
      const answer = await this.#nodes.readHints(holder)
      if (answer.kind === 'versions') this.#tally.addHints(replica, answer)
      if (answer.kind === 'versions' || maySkipHolder(answer.kind)) return null
      return { kind: answer.kind === 'timeout' ? 'timeout' : 'failed' }
    })
  }

  /** Adds the copies of all other replicas and holders to the tally. Resolves with whether all have answered. */
  async #readAllBut(holder: string): Promise<boolean> {
    if (this.#nodes.isClosed) return false
    const isOther = (id: string) => id !== holder
    const rows = this.#plan.replicas.filter(isOther).map(async (replica) => {
      const answer = await this.#nodes.readRow(replica)
      if (answer.kind === 'versions') this.#tally.addHints(replica, answer)
      return answer.kind === 'versions'
    })
    const hints = [...this.#plan.hintHolders].flatMap(([replica, holders]) =>
      holders.filter(isOther).map(async (id) => (await this.#readHolder(id, replica)) === null)
    )
    return (await Promise.all([...rows, ...hints])).every(Boolean)
  }
}
