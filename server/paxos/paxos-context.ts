import type { CoordinatorContext } from '../quorum/coordinator-context.ts'
import type { Ballots } from './ballots.ts'
import type { OpenReads } from './open-reads.ts'

/** The parts of a node that a proposer uses: those of every coordinator, and the node's state in Paxos. */
export interface PaxosContext extends CoordinatorContext {
  readonly ballots: Ballots
  readonly openReads: OpenReads
}
