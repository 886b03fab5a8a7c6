import type { IncomingSessions, ResponderReport } from '../anti-entropy/responder.ts'
import {
  addCounters,
  noCounters,
  type SessionCounters,
  type SessionOutcome
} from '../anti-entropy/session-outcome.ts'
import type { EndedSession, OutgoingSessions } from './outgoing-sessions.ts'

export interface PeerTotals {
  readonly counters: SessionCounters
  /** Finished sessions that this node initiated, by outcome. */
  readonly ends: Readonly<Record<SessionOutcome['end'], number>>
}

interface SessionTotalsOptions {
  readonly outgoing: Pick<OutgoingSessions, 'inFlight'>
  readonly incoming: Pick<IncomingSessions, 'inProgress'>
}

const zero: PeerTotals = {
  counters: noCounters,
  ends: { done: 0, busy: 0, failed: 0, cancelled: 0 }
}

/** Sums the counters of all sessions since the node started, by peer. */
export class SessionTotals {
  readonly #options: SessionTotalsOptions
  readonly #peers = new Map<string, PeerTotals>()
  #ofFormerMembers: SessionCounters = noCounters

  constructor(options: SessionTotalsOptions) {
    this.#options = options
  }

  /** Includes the running sessions, which can take hours. */
  get byPeer(): ReadonlyMap<string, PeerTotals> {
    const { outgoing, incoming } = this.#options
    const peers = new Map(this.#peers)
    for (const { peer, counters } of outgoing.inFlight) add(peers, peer, counters)
    for (const report of incoming.inProgress) add(peers, report.peer, report)
    return peers
  }

  /** The sum over all peers, including former members. */
  get all(): SessionCounters {
    const counters = [...this.byPeer.values()].map((totals) => totals.counters)
    return counters.reduce(addCounters, this.#ofFormerMembers)
  }

  addOutgoing(session: EndedSession): void {
    const totals = add(this.#peers, session.request.peer, session.counters)
    totals.ends = { ...totals.ends, [session.end]: totals.ends[session.end] + 1 }
  }

  addIncoming(report: ResponderReport): void {
    add(this.#peers, report.peer, report)
  }

  forget(peer: string): void {
    const { counters } = this.#peers.get(peer) ?? zero
    this.#ofFormerMembers = addCounters(this.#ofFormerMembers, counters)
    this.#peers.delete(peer)
  }
}

/** Replaces the peer's totals with a copy that includes the counters, and returns that copy. */
function add(peers: Map<string, PeerTotals>, peer: string, counters: SessionCounters) {
  const before = peers.get(peer) ?? zero
  const totals = { ...before, counters: addCounters(before.counters, counters) }
  peers.set(peer, totals)
  return totals
}
