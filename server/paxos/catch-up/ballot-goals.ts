import type { Plain } from '../../../core/protobuf.ts'
import type { BallotState } from '../../../proto/gen/anneal/peer/v1/paxos_pb.ts'
import { isMetBy, isVotingMajority, layoutMajority } from '../../../ring/quorum.ts'
import type { Ring } from '../../../ring/ring.ts'
import type { BallotRow } from '../../../storage/rows/ballot-store.ts'

/**
 * Why a replica catches up with others in a partition. The rules are those of docs/internals/consistent.md.
 *
 * - `vote`: it does not vote yet (rule 10).
 * - `complete`: it belongs to a new layout that waits for its completion (rule 13).
 * - `term`: it is the proposer, and wants to set the low bound (rule 8).
 * - `adopt`: its low bound is below its promise (rule 8).
 */
export type BallotGoal = 'vote' | 'complete' | 'term' | 'adopt'

/** What a peer has said about a partition, after it has stored this node's promise and start counter. */
export interface PeerBallots extends Plain<BallotState> {
  readonly start: number
  readonly isInUse: boolean
}

/** What this replica knows about one partition. */
export interface ReplicaView {
  readonly selfId: string
  readonly ring: Ring
  readonly partition: number
  readonly row: BallotRow
  /** Whether this node or one of the peers knows of a consistent bucket. */
  readonly isInUse: boolean
  /** The nodes that an operator has declared dead, even if that layout is not in force yet. */
  readonly declaredDead: ReadonlySet<string>
  /** See `Ballots.acceptedLossIn`. */
  readonly acceptedLoss: readonly string[] | null
  readonly isAvailable: (id: string) => boolean
  /** See `Health.isWithinReach`. */
  readonly isWithinReach: (id: string) => boolean
  /** The latest answer of each peer. */
  readonly heard: ReadonlyMap<string, PeerBallots>
  /** The peers whose rows this node has received, with their answers from before the session. */
  readonly caughtUp: ReadonlyMap<string, PeerBallots>
}

/** Whether a catch-up with this peer counts for the goal. */
export function isSourceFor(goal: BallotGoal, view: ReplicaView, peer: string): boolean {
  const { ring, partition, row, isInUse, heard } = view
  const theirs = heard.get(peer)
  if (theirs === undefined) return false
  switch (goal) {
    case 'vote':
      return theirs.isSound || trustsAnyDisk(view)
    case 'complete': {
      const isOld = ring.inForce
        .slice(0, -1)
        .some(({ replicas }) => replicas[partition]?.includes(peer))
      return isOld && (theirs.votes || !isInUse)
    }
    case 'term':
      return theirs.votes && theirs.promise === row.promise
    case 'adopt':
      return theirs.isSound && theirs.lowBound > row.lowBound
  }
}

/**
 * Rule 10: in each layout, this node has caught up with a majority of intact disks beside its own, or with all others.
 *
 * In a layout after the oldest, the answer of an unsound replica is enough. It shows that the replica is still in this ring
 * epoch, in which a majority of the oldest layout has every confirmed write. Otherwise two former replicas that a late cancel
 * brings back would wait for each other for ever.
 */
export function hasCaughtUpToVote(view: ReplicaView): boolean {
  const { selfId, ring, partition, caughtUp, heard, isAvailable } = view
  const isIntact = (id: string) =>
    caughtUp.get(id)?.isSound === true && !caughtUp.get(id)?.isDamaged
  const isUnsound = (id: string) => heard.get(id)?.isSound === false
  const isGone = (id: string) =>
    ring.dead.has(id) || (isGivenUp(view, id) && (!isAvailable(id) || isUnsound(id)))
  const hasTakenPart = (id: string) =>
    caughtUp.get(id)?.isSound === true || (caughtUp.has(id) && trustsAnyDisk(view))
  return ring.inForce.every(
    (layout, i) =>
      isMetBy(layoutMajority(layout, partition, ring.dead), isIntact) ||
      (layout.replicas[partition] ?? []).every(
        (id) => id === selfId || isGone(id) || hasTakenPart(id) || (i > 0 && isUnsound(id))
      )
  )
}

/** Rule 14: every replica has been restored from a copy. A peer that has found that out calls its disk damaged. */
export function areAllRestored({ selfId, ring, partition, row, heard }: ReplicaView): boolean {
  const isRestored = (id: string) =>
    id === selfId || ring.dead.has(id) || heard.get(id)?.isCopy || heard.get(id)?.isDamaged
  return row.disk === 'copy' && ring.replicas(partition).every(isRestored)
}

/** Whether this replica belongs to a majority whose disks are new or copies, so that confirmed writes may be lost. */
export function isInLostMajority({ selfId, ring, partition, row, heard }: ReplicaView): boolean {
  const isLost = (id: string) => id === selfId || heard.get(id)?.isSound === false
  const [oldest] = ring.inForce
  return (
    (row.disk === 'unsound' || row.disk === 'copy') &&
    oldest?.replicas[partition]?.includes(selfId) === true &&
    isMetBy(layoutMajority(oldest, partition), isLost)
  )
}

/**
 * Rule 11, apart from its wait: this node's disk is intact, and the intact replicas within reach are too few for rule 10. Every
 * replica within reach has told its promise and its evidence, and a majority has stored this node's start counter.
 */
export function mayVoteOnTrust(view: ReplicaView): boolean {
  const { selfId, ring, partition, row, heard } = view
  const isAvailable = (id: string) => view.isAvailable(id) && view.isWithinReach(id)
  const sources = new Map([...heard].filter(([id, theirs]) => isAvailable(id) && !theirs.isDamaged))
  return (
    row.disk === 'sound' &&
    ring.replicas(partition).every((id) => id === selfId || heard.has(id) || !isAvailable(id)) &&
    !hasCaughtUpToVote({ ...view, caughtUp: sources }) &&
    isVotingMajority(ring, partition, (id) => id === selfId || heard.get(id)?.isSound === true)
  )
}

/** Rule 13: this node has caught up with a voting majority of each older layout. */
export function hasCompleted({ selfId, ring, partition, caughtUp }: ReplicaView): boolean {
  const counts = (id: string) => id === selfId || caughtUp.has(id)
  return ring.inForce
    .slice(0, -1)
    .every((layout) => isMetBy(layoutMajority(layout, partition, ring.dead), counts))
}

/** Whether this node must begin a term without a command, because no other replica will raise the low bound. */
export function mustLead({ selfId, ring, partition, row, heard }: ReplicaView): boolean {
  const [first, ...others] = ring.replicas(partition)
  const waits = (theirs?: PeerBallots) =>
    theirs?.votes && !theirs.proposes && theirs.lowBound <= row.lowBound
  return first === selfId && others.every((id) => waits(heard.get(id)))
}

/** Whether there are no consistent keys, or an operator has accepted their loss (rule 15). */
function trustsAnyDisk({ isInUse, acceptedLoss }: ReplicaView): boolean {
  return acceptedLoss !== null || !isInUse
}

/** Whether an operator has accepted the loss of this node's writes: by rule 15, or by the forced removal of a majority. */
function isGivenUp(
  { ring, partition, isInUse, declaredDead, acceptedLoss }: ReplicaView,
  id: string
) {
  if (acceptedLoss?.includes(id)) return true
  const isLiving = (other: string) => !declaredDead.has(other)
  const keepsMajority = ring.inForce.every((layout) =>
    isMetBy(layoutMajority(layout, partition), isLiving)
  )
  return declaredDead.has(id) && !(isInUse && keepsMajority)
}
