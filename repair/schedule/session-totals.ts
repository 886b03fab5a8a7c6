import type { IncomingSessions, ResponderReport } from '../anti-entropy/responder/responder.ts'
import {
  addCounters,
  noCounters,
  type SessionCounters,
  type SessionOutcome
} from '../anti-entropy/session-outcome.ts'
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

  addOutgoing({ peer }: SessionRequest, outcome: SessionOutcome): void {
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
