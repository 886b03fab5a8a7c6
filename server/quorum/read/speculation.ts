import type { CoordinatorContext } from '../coordinator-context.ts'
import type { NodeReads } from './node-reads.ts'
import type { ReadPlan } from './read-plan.ts'
import type { ReadTally } from './read-tally.ts'
import type { ReplicaReader } from './replica-reader.ts'

const never = Number.POSITIVE_INFINITY
const memoryRecheckMs = 250

/** Decides when a read asks one more replica, because the replicas that it has asked take longer than usual. */
export class Speculation {
  readonly #context: CoordinatorContext
  readonly #reader: ReplicaReader
  readonly #plan: ReadPlan
  readonly #nodes: NodeReads
  readonly #tally: ReadTally
  #dueMs = never

  constructor(
    context: CoordinatorContext,
    reader: ReplicaReader,
    plan: ReadPlan,
    nodes: NodeReads,
    tally: ReadTally
  ) {
    this.#context = context
    this.#reader = reader
    this.#plan = plan
    this.#nodes = nodes
    this.#tally = tally
  }

  /** The time until `chooseReplicas` is due. It is infinite if nothing is scheduled. */
  get leftMs(): number {
    return this.#dueMs - this.#context.clock.monotonic()
  }

  /** Starts the wait for replicas that were just asked, unless a wait is running. */
  schedule(asked: readonly string[]): void {
    if (this.#dueMs !== never) return
    this.#dueMs = this.#context.clock.monotonic() + this.#reader.speculationDelayMs(asked)
  }

  /** Ends the wait, and returns at most one replica that the caller must ask. */
  chooseReplicas(): readonly string[] {
    const { clock, metrics } = this.#context
    // While this node is short of memory, one more copy would only add to the shortage.
    if (this.#nodes.waitsForMemory) {
      this.#dueMs = clock.monotonic() + memoryRecheckMs
      return []
    }
    this.#dueMs = never
    // A fallback lacks the writes from before the outage, so it must not overtake a slow replica.
    const more = this.#tally.speculate((replica) => !this.#plan.hasFallback(replica))
    if (more.length > 0) metrics.speculations.inc()
    return more
  }
}
