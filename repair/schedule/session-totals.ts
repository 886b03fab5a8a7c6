import type { ResponderReport } from '../anti-entropy/responder/responder.ts'
import {
  addCounters,
  noCounters,
  type SessionCounters,
  type SessionOutcome
} from '../anti-entropy/session-outcome.ts'
import type { IncomingSessions } from './incoming-sessions.ts'
import type { OutgoingSessions, SessionRequest } from './outgoing-sessions.ts'

export interface PeerTotals {
  readonly counters: SessionCounters
  /** Finished sessions that the peer initiated. */
  readonly answered: number
  /** Finished sessions that this node initiated, by outcome. */
  readonly ends: Readonly<Record<SessionOutcome['end'], number>>
  /** The fraction of keys that differed in the last completed session; null before the first. */
  readonly divergence: number | null
}

interface SessionTotalsOptions {
  readonly keysIn: (partition: number) => number
  readonly outgoing: OutgoingSessions
  readonly incoming: IncomingSessions
}

const zero: PeerTotals = {
  counters: noCounters,
  answered: 0,
  ends: { done: 0, busy: 0, failed: 0, cancelled: 0 },
  divergence: null
}

/** Sums the counters of all sessions since the node started, by peer. */
export class SessionTotals {
  readonly #options: SessionTotalsOptions
  readonly #peers = new Map<string, PeerTotals>()
  readonly #shipped = new Map<string, number>()

  constructor(options: SessionTotalsOptions) {
    this.#options = options
  }

  /** Includes the running sessions, which can take hours. */
  get byPeer(): ReadonlyMap<string, PeerTotals> {
    const { outgoing, incoming } = this.#options
    const peers = new Map(this.#peers)
    const add = (peer: string, counters: SessionCounters) => {
      const before = peers.get(peer) ?? zero
      peers.set(peer, { ...before, counters: addCounters(before.counters, counters) })
    }
    for (const { peer, counters } of outgoing.inFlight) add(peer, counters)
    for (const report of incoming.inProgress) add(report.peer, countersOf(report))
    return peers
  }

  /** By peer, the rows that this node's sessions have shipped and have yet to ship. Catch-ups do not count. */
  get initiated(): Map<string, Record<'converged' | 'backlog', number>> {
    const rows = new Map(
      [...this.#shipped].map(([peer, converged]) => [peer, { converged, backlog: 0 }])
    )
    for (const { peer, request, counters } of this.#options.outgoing.inFlight) {
      if (request.catchesUp) continue
      const converged = (this.#shipped.get(peer) ?? 0) + counters.rowsSent + counters.rowsReceived
      rows.set(peer, { converged, backlog: counters.rowsToShip })
    }
    return rows
  }

  addOutgoing({ peer, catchesUp }: SessionRequest, outcome: SessionOutcome): void {
    const { rowsSent, rowsReceived } = outcome.counters
    if (!catchesUp)
      this.#shipped.set(peer, (this.#shipped.get(peer) ?? 0) + rowsSent + rowsReceived)
    const before = this.#peers.get(peer) ?? zero
    this.#peers.set(peer, {
      answered: before.answered,
      counters: addCounters(before.counters, outcome.counters),
      ends: { ...before.ends, [outcome.end]: before.ends[outcome.end] + 1 },
      divergence: this.#divergenceOf(outcome) ?? before.divergence
    })
  }

  addIncoming(report: ResponderReport): void {
    const before = this.#peers.get(report.peer) ?? zero
    const counters = addCounters(before.counters, countersOf(report))
    this.#peers.set(report.peer, { ...before, counters, answered: before.answered + 1 })
  }

  forget(peer: string): void {
    this.#peers.delete(peer)
    this.#shipped.delete(peer)
  }

  /** Returns the fraction of keys that differed, or null if the session did not run to its end. */
  #divergenceOf({ end, partitions, counters }: SessionOutcome): number | null {
    if (end !== 'done') return null
    let keys = 0
    for (const [partition, { verdict }] of partitions) {
      if (verdict === 'equal' || verdict === 'differs') keys += this.#options.keysIn(partition)
    }
    // The peer may have more keys than this node.
    return counters.differences === 0 ? 0 : Math.min(1, counters.differences / keys)
  }
}

/** A responder counts only the rows it sent and received. */
function countersOf(report: ResponderReport): SessionCounters {
  const { rowsSent, rowsReceived, bytesSent: dataBytesSent, bytesReceived } = report
  return { ...noCounters, rowsSent, rowsReceived, dataBytesSent, dataBytesReceived: bytesReceived }
}
