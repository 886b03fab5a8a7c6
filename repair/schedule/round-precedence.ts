import type { HintStore } from '../../storage/hints/hint-store.ts'
import type { Standings } from '../standings.ts'

interface RoundPrecedenceOptions {
  readonly selfId: string
  readonly hints: Pick<HintStore, 'countFor'>
  readonly replica: {
    readonly standings: Pick<Standings, 'isBehindAnywhere'>
    readonly ballots: { readonly isInUse: boolean }
    /** Whether this node serves no reads, or casts no votes, in some partition. */
    needsRepair(): boolean
  }
  /** The state of the other nodes, from their heartbeats. */
  readonly peers: {
    isUp(id: string): boolean
    /** The peer's `needsRepair`. */
    isBehind(id: string): boolean
    /** The number of hints that the other nodes hold for the node. */
    hintsFor(id: string): number
  }
}

/**
 * Decides which work goes before a background round with a peer. Hints and the catch-ups of consistent keys ship rows
 * that the round would ship again. A node that is behind waits for neither, because it needs the round to serve reads.
 */
export function roundPrecedence({ selfId, hints, replica, peers }: RoundPrecedenceOptions) {
  return {
    /** The number of hints that any node holds for this node or the peer, and that the round waits for. */
    hintsBetween(peer: string): number {
      if (replica.standings.isBehindAnywhere || peers.isBehind(peer)) return 0
      const hintsFor = (id: string) => hints.countFor(id) + peers.hintsFor(id)
      return hintsFor(peer) + (peers.isUp(peer) ? hintsFor(selfId) : 0)
    },

    /** Whether the round waits for this node or the peer to regain its votes on consistent keys. */
    awaitsVotes(peer: string): boolean {
      if (!replica.ballots.isInUse || replica.standings.isBehindAnywhere) return false
      return peers.isBehind(peer) || replica.needsRepair()
    }
  }
}
