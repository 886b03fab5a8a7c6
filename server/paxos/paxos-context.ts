import type { CoordinatorContext } from '../quorum/coordinator-context.ts'
import type { Ballots } from './ballots.ts'

/** The parts of a node that a proposer uses: those of every coordinator, and the node's state in Paxos. */
export interface PaxosContext extends CoordinatorContext {
  readonly ballots: Ballots
  /** How long after its first attempt a command can be repeated. */
  readonly receiptWindowMs: number
}
