import type { RepairHealth } from '../anti-entropy/session-limits.ts'
import type { OutgoingSessions } from './outgoing-sessions.ts'

/** The reasons for a session, the most urgent first. */
const reasons = [
  'ballots', // Consistent keys wait for this node to catch up.
  'membership', // A membership change waits for this node to receive rows.
  'operator', // An operator has started a repair.
  'return', // The peer has come up, possibly with another disk.
  'priority', // The partitions were damaged, or their hints were lost.
  'round', // The regular comparison is due.
  'updates', // This node has rows from another region to pass on.
  'leftover' // An earlier session did not find the partitions equal.
] as const

export type SessionReason = (typeof reasons)[number]

/** One entry of the queue: partitions that this node has to compare with a peer. */
export interface QueueEntry {
  readonly partitions: readonly number[]
  readonly peer: string
  /** Monotonic. */
  readonly dueMs: number
  readonly reason: SessionReason
  /** Starts the session. `free` lists the partitions that are in no other session, and is never empty. */
  readonly start: (free: readonly number[]) => void
}

export const waitingForSession = 'waiting for another session to end'

/**
 * Starts the due entries, by reason, then by the fewest copies, and then the most overdue first. Those with a slow peer
 * come after all others. Returns the milliseconds until the next entry is due, or 0 if a session has started. The caller builds
 * the queue anew for each call, so that no entry outlives its ring, repair or peer.
 */
export function startDueSessions(
  queue: readonly QueueEntry[],
  running: Pick<OutgoingSessions, 'freeSlots' | 'isRunningWith' | 'isFree' | 'makeWayFor'>,
  nowMs: number,
  copiesOf: (partition: number) => number,
  isWithinReach: RepairHealth['isWithinReach']
): number {
  const reasonOrderOf = ({ reason }: QueueEntry) => reasons.indexOf(reason)
  const fewestCopiesIn = ({ partitions }: QueueEntry) => Math.min(...partitions.map(copiesOf))
  let waitMs = Infinity
  for (const entry of queue.toSorted(
    (a, b) =>
      Number(isWithinReach(b.peer)) - Number(isWithinReach(a.peer)) ||
      reasonOrderOf(a) - reasonOrderOf(b) ||
      fewestCopiesIn(a) - fewestCopiesIn(b) ||
      a.dueMs - b.dueMs
  )) {
    if (entry.dueMs > nowMs) waitMs = Math.min(waitMs, entry.dueMs - nowMs)
    else if (!running.isRunningWith(entry.peer)) {
      running.makeWayFor(entry.peer, entry.partitions)
      if (running.freeSlots === 0) continue
      const free = entry.partitions.filter((partition) => running.isFree(partition))
      if (free.length === 0) continue
      entry.start(free)
      waitMs = 0
    }
  }
  return waitMs
}
