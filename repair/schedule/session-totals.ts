import type { ResponderReport } from '../anti-entropy/responder.ts'
import {
  addCounters,
  noCounters,
  type SessionCounters,
  type SessionOutcome
} from '../anti-entropy/session-outcome.ts'

export interface PeerTotals {
  readonly counters: SessionCounters
  /** Exchanges that the peer began. */
  readonly answered: number
  /** Exchanges that this node began, by how they ended. */
  readonly ends: Readonly<Record<SessionOutcome['end'], number>>
  /** Keys that differed among those in the partitions of the last exchange that was carried out; null: there was none. */
  readonly divergence: number | null
}

const nothing: PeerTotals = {
  counters: noCounters,
  answered: 0,
  ends: { done: 0, busy: 0, failed: 0, cancelled: 0 },
  divergence: null
}

export interface SessionTotalsOptions {
  readonly keysIn: (partition: number) => number
  /** The exchanges that this node began and that are not over. */
  readonly begun: () => readonly { readonly peer: string; readonly counters: SessionCounters }[]
  /** Those that peers began. */
  readonly answering: () => readonly ResponderReport[]
}

/** What exchanges have come to, by peer, since this node started. */
export class SessionTotals {
  readonly #options: SessionTotalsOptions
  readonly #peers = new Map<string, PeerTotals>()

  constructor(options: SessionTotalsOptions) {
    this.#options = options
  }

  /** The peers that there were exchanges with. What one has done counts while it goes on: it may take hours. */
  get byPeer(): ReadonlyMap<string, PeerTotals> {
    const { begun, answering } = this.#options
    const peers = new Map(this.#peers)
    const add = (peer: string, counters: SessionCounters): void => {
      const before = peers.get(peer) ?? nothing
      peers.set(peer, { ...before, counters: addCounters(before.counters, counters) })
    }
    for (const { peer, counters } of begun()) add(peer, counters)
    for (const report of answering()) add(report.peer, countersOf(report))
    return peers
  }

  note(peer: string, outcome: SessionOutcome): void {
    const before = this.#peers.get(peer) ?? nothing
    this.#peers.set(peer, {
      answered: before.answered,
      counters: addCounters(before.counters, {
        ...outcome.counters,
        rowsToShip: 0,
        leavesToCompare: 0
      }),
      ends: { ...before.ends, [outcome.end]: before.ends[outcome.end] + 1 },
      divergence: this.#divergenceOf(outcome) ?? before.divergence
    })
  }

  /** The peer began it. */
  noteAnswered(report: ResponderReport): void {
    const before = this.#peers.get(report.peer) ?? nothing
    const counters = addCounters(before.counters, countersOf(report))
    this.#peers.set(report.peer, { ...before, counters, answered: before.answered + 1 })
  }

  forget(peer: string): void {
    this.#peers.delete(peer)
  }

  #divergenceOf({ end, partitions, counters }: SessionOutcome): number | null {
    if (end !== 'done') return null
    let keys = 0
    for (const [partition, { verdict }] of partitions) {
      if (verdict === 'equal' || verdict === 'differs') keys += this.#options.keysIn(partition)
    }
    // A node may hold nothing of what the other one has.
    return counters.differences === 0 ? 0 : Math.min(1, counters.differences / keys)
  }
}

/** This side only knows what it sent and took. */
function countersOf(report: ResponderReport): SessionCounters {
  const { rowsSent, rowsReceived, bytesSent, bytesReceived } = report
  return {
    ...noCounters,
    rowsSent,
    rowsReceived,
    dataBytesSent: bytesSent,
    dataBytesReceived: bytesReceived
  }
}
