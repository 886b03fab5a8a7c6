/**
 * A node that gets a forwarded write cannot see its client. It therefore hands a write back that was long on its way, and the
 * sender checks the client again. Otherwise a stalled link could deliver an abandoned write after a newer one.
 */
import { notReady } from '../../core/errors.ts'
import { peerBytesPerMsMin } from '../../core/limits.ts'
import type { PaxosContext } from './paxos-context.ts'

/**
 * A write may be this much longer on its way than the distance and its size explain. With half of it, an overloaded cluster
 * can hand back writes whose clients still wait, and lose goodput.
 */
const stallMsMax = 1000

/** Returns the time on the peer's monotonic clock by which a write of this size must arrive. */
export function arrivalLimitMs({ peers }: PaxosContext, peer: string, bytes: number): number {
  const usualMs = peers.roundTripTo(peer).boundMs + bytes / peerBytesPerMsMin
  return peers.clockOf(peer) + usualMs + stallMsMax
}

/** A limit of 0 stands for none. Errors: `not_ready` with the detail `isLate`, and without `applied`. */
export function checkArrival({ selfId, clock }: PaxosContext, arriveByMs: number): void {
  if (arriveByMs > 0 && clock.monotonic() > arriveByMs)
    throw notReady(`the write has reached ${selfId} late`, { isLate: true })
}
