import { majority } from '../../../ring/quorum.ts'

/** An era is the time for which one layout is settled. The founding ring is era 0. */
export interface Era {
  /** For a request during a change: the next era. */
  readonly era: number
  /** Whether the request began and ended in this era. */
  readonly isSettled: boolean
}

interface ConfirmedIn extends Era {
  /** Whether a majority of the replicas of every layout in force acknowledged. Fallbacks do not count. */
  readonly isMajority: boolean
  readonly isAll: boolean
  /** For each region, whether a majority of its replicas acknowledged. */
  readonly regions: readonly boolean[]
  /** How many copies the changes since then had to keep: a former replica hands over to a majority. */
  readonly copiesKept: () => number
}

interface ReadIn extends Era {
  /** Like `ConfirmedIn.isMajority`. */
  readonly isMajority: boolean
  readonly regions: readonly boolean[]
  /** The replication factor. */
  readonly total: number
  /** Whether a node has died for good. */
  readonly hasDied: boolean
}

/** Records how many replicas held a write at some time, together with the rest of the coordinator's row. */
export interface Confirmation {
  readonly atMs: number
  readonly replicas: number
  /** Replicas plus fallbacks that hold a hint. */
  readonly copies: number
  /** The minimum number of replicas in each region. */
  readonly inRegions?: readonly number[]
  /** Absent if the members never change. */
  readonly layout?: ConfirmedIn
}

/** The nodes that answered a read. */
export interface ReadQuorum {
  readonly replicas: number
  /** Per region, the replicas that did not answer plus the nodes that lost data. Absent if regions are not checked. */
  readonly unheard?: readonly number[]
  /** Hints count as replicas of a write up to this total. Absent if hints may be unreachable. */
  readonly copiesMax?: number
  /** Absent if the members never change, and at the end, when all replicas are equal. */
  readonly layout?: ReadIn
}

/**
 * Whether a read must reflect an earlier write. `n` is the replication factor plus the number of nodes that lost
 * acknowledged data.
 */
export function overlaps(write: Confirmation, read: ReadQuorum, n: number): boolean {
  const [from, to] = [write.layout, read.layout]
  if (from === undefined) return overlapsInLayout(write, read, n)
  if (to === undefined) {
    return overlapsInLayout(write, read, n) && from.copiesKept() > n - read.replicas
  }
  if (from.isSettled && to.isSettled && from.era === to.era) return overlapsInLayout(write, read, n)
  const lost = n - to.total
  const isOnMajority = from.isMajority && lost === 0
  if (!to.isSettled || to.era < from.era) return isOnMajority && to.isMajority
  // A new replica may miss a write while it is being filled, but no write from before.
  if (isOnMajority && from.isSettled && from.isAll) return read.replicas > 0
  if (isOnMajority && majority(to.total) > to.total - read.replicas) return true
  const gone = Math.max(lost, Number(to.hasDied))
  if (gone === 0 && from.regions.some((isMajority, i) => isMajority && to.regions[i])) return true
  return Math.min(write.replicas, from.copiesKept()) > gone && read.replicas >= to.total
}

// Quorum intersection: a read of r replicas sees every write that more than n - r acknowledged before it began. The
// same holds per region.
function overlapsInLayout(
  { replicas, copies, inRegions = [] }: Confirmation,
  { replicas: heard, unheard = [], copiesMax = 0 }: ReadQuorum,
  n: number
): boolean {
  return (
    Math.max(replicas, Math.min(copies, copiesMax)) > n - heard ||
    unheard.some((count, i) => (inRegions[i] ?? 0) > count)
  )
}
