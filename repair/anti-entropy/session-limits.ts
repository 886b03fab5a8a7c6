/** The rules by which a sick node holds up no repair. They only end sessions, which is safe at any moment. */

import type { SessionWorker } from './session-worker.ts'

/** What repair needs from `Health`. Each function also judges this node. */
export interface RepairHealth {
  readonly isWithinReach: (id: string) => boolean
  readonly isOperational: (id: string) => boolean
  readonly hangs: (id: string) => boolean
}

/** A session that holds partitions or a slot. Its turn began at the monotonic time `startedMs`. */
interface Holder {
  readonly peer: string
  readonly startedMs: number
}

interface WatchedSession {
  readonly health: RepairHealth
  readonly selfId: string
  readonly peer: string
  readonly worker: Pick<SessionWorker, 'deadline'>
  /** The bytes that the session has sent and received. */
  readonly movedBytes: () => number
  /** How long the session may stand still in its present step while both nodes are operational. */
  readonly stillMsMax: () => number
  readonly end: (reason: string) => void
}

/** The sessions of a slow peer are safe for this part of a turn. The slow peer would otherwise never catch up under constant writes. */
const turnMs = 10_000
const checkMs = 5000
/** The time that a session may stand still while a tree is recomputed. */
export const recomputeMsMax = 3_600_000

/** Whether a session must end, because a session with a healthier peer needs its partitions or its slot. */
export function mustGiveWay(
  { isWithinReach }: RepairHealth,
  holder: Holder,
  otherPeer: string,
  nowMs: number
): boolean {
  const hasHadTurn = nowMs - holder.startedMs >= turnMs
  return hasHadTurn && !isWithinReach(holder.peer) && isWithinReach(otherPeer)
}

/** The reason with which a session ends if it gives way. */
export function gaveWay(peer: string): string {
  return `${peer} is slow, so its session has given way to one between healthy nodes`
}

/** Says which of the two nodes has a disk that hangs, or returns null if neither has. */
export function describeHang(health: RepairHealth, selfId: string, peer: string): string | null {
  const hung = [selfId, peer].find(health.hangs)
  return hung === undefined ? null : `the disk of ${hung} hangs`
}

/**
 * Ends a session that stands still, so that its partitions do not stay locked. If one of the two nodes is down or its disk
 * hangs, a few seconds are enough. The connection may take minutes to notice the first, and never notices the second.
 */
export function endWhenStill(session: WatchedSession, stillMs = 0): void {
  const { health, selfId, peer, worker, movedBytes, stillMsMax, end } = session
  const before = movedBytes()
  worker.deadline(() => {
    if (movedBytes() > before) return endWhenStill(session)
    if (![selfId, peer].every(health.isOperational))
      return end(describeHang(health, selfId, peer) ?? `${peer} has stopped answering`)
    const limitMs = stillMsMax()
    if (stillMs + checkMs >= limitMs) return end(`nothing has moved for ${limitMs / 1000} s`)
    endWhenStill(session, limitMs === Infinity ? 0 : stillMs + checkMs)
  }, checkMs)
}

/**
 * The time after which a pass starts no further partition, so that the finished ones get their proofs. Filling a new
 * disk can take days, and each proven partition already serves reads.
 */
export const passMs = 30_000
/** The most items in one request. The digests of the nodes take less than 64 KiB. */
export const perRequest = { roots: 4096, nodes: 682, leaves: 256, rows: 1024, quarantined: 1000 }
