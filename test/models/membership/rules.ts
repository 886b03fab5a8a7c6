/** The rules of a membership change. A mutant switches one off; see `mutants.ts`. */
export const soundRules = {
  // Epochs and quorums.
  /** A node refuses a message of another epoch. */
  fence: true,
  /** A node that starts asks its peers for the layouts before it serves. */
  asksBeforeServing: true,
  /** A request needs its quorum in every layout in force. */
  quorumInEveryLayout: true,
  /** All answers of a quorum were given in one epoch. */
  oneEpochPerRequest: true,
  /** A write travels as the row that it was merged into, even if that row is deleted meanwhile. */
  writesTravelMerged: true,

  // Dead nodes.
  /** A node that is declared dead is neither asked nor waited for. */
  deadAreNotAsked: true,
  /** The declaration counts only once its layout is in force, so a cancel undoes it. */
  deadOnlyInForce: true,
  /** In an older layout, a quorum needs at most as many answers as there are living replicas. */
  quorumOfTheLiving: true,

  // Filling.
  /** A replica that is unfilled or behind serves no reads. */
  onlyCurrentServeReads: true,
  /** A replica that is behind fills no other, and a session with it does not count. */
  onlyCurrentFill: true,
  /** A replica that catches up sends the versions at or below its source's watermark to a peer check. */
  catchUpChecksOldVersions: true,
  /** A holder calls itself filled if all other living holders are unfilled too. */
  fillsItselfAsLastResort: true,
  /** An absent version at or below the watermark needs a peer check. */
  peerCheck: true,
  /** An unfilled replica abstains even if it holds the version, which an old disk may have sent. */
  unfilledAbstain: true,
  /** In a peer check, a vote `lacks` outweighs the replicas that hold the version without proof. */
  lacksOutweighsLowFloor: true,

  // Completion.
  /** Only the sessions of the present epoch count. */
  sessionsOfOneEpoch: true,
  /** A new replica must have caught up with a majority of each older layout in force. */
  majorityOfEachOldLayout: true,
  /** A majority of the new replicas must have done so. */
  majorityOfNewLayout: true,
  /** These majorities, and those of the handover, are needed in each region. */
  majorityInEachRegion: true,
  /** No session is needed only if all layouts in force have the same replicas. */
  unchangedInEveryLayout: true,
  /** Even then, a majority must answer in the epoch. */
  unchangedNeedsMajority: true,

  // Handover.
  /** A former replica drops its watermark and floor, and is unfilled if it returns. */
  formerReplicaIsUnfilled: true,
  /** A leftover row that differs from a replica's becomes a hint. */
  leftoversBecomeHints: true,
  /** A leftover row is deleted if a majority of every layout in force has an identical one. */
  identicalOnMajority: true,
  /** A row that is deleted by a handover ends its interval. */
  intervalEndsWithRow: true,
  /** A hint for a former replica goes to the present replicas. */
  hintsFollowLayout: true,
  /** So does a hint for a node that is a replica only in the layout being filled. */
  hintsSkipPending: true,
  /** Such hints are kept until a majority of every layout in force has taken them. */
  hintsReachMajority: true,

  // Settling.
  /** Settling needs a statement from each living member of the layouts since the last settled one. */
  formerReplicasState: true,
  /** A node states "no leftovers" only after it has delivered the hints of its handover. */
  statementAwaitsHandover: true,
  /** A node that leaves states it only when it has no hints and no writes in flight. */
  statementAwaitsLeaver: true,
  /** No node states it while a layout is being filled. */
  noStatementWhileFilling: true,
  /** A statement carries the metadata, because the epoch does not show a superseded layout. */
  statementCarriesMetadata: true,

  // Watermarks.
  /** The hints on a node that leaves hold reports down until the change is settled. */
  leaversHoldReports: true,
  /** A watermark is concluded only in a settled epoch. */
  concludesOnlySettled: true,
  /** A floor rises by proofs only in a settled epoch. */
  floorOnlySettled: true,
  /** Pair proofs are dropped when the epoch changes. */
  proofsOfOneEpoch: true
}

export type Rule = keyof typeof soundRules
export type Rules = Readonly<Record<Rule, boolean>>

export function without(rule: Rule): Rules {
  return { ...soundRules, [rule]: false }
}
