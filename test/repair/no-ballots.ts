import { firstBallot } from '../../server/paxos/ballots.ts'

/** The ballots of a replica in a cluster without a consistent bucket. */
export const noBallots = {
  rowOf: () => ({ promise: 0, lowBound: firstBallot, disk: 'sound' }) as const,
  proofStampOf: () => '',
  noteVersion() {},
  markDamaged() {}
}
