import { getOrCreate } from '../../core/maps.ts'
import type { Cause } from './codec/request-table.ts'
import { RoundTrip } from './round-trip.ts'

/** The requests of one cause and their responses. Bytes are those of the frames. */
export interface RequestCounts {
  requests: number
  requestBytes: number
  responseBytes: number
}

/** Measures the traffic with one peer, over all connections since this process started. */
export class PeerTraffic {
  /** This node's own requests, so that a sum over all nodes has each frame once. */
  readonly byCause = new Map<Cause, RequestCounts>()
  /** All messages to the peer, with requests or with responses, as the transport gets them. */
  readonly sent = { messages: 0, bytes: 0 }
  /** Sampled by heartbeats. */
  readonly roundTrip = new RoundTrip()

  /** Returns the counts to which the caller adds the response. */
  countRequest(cause: Cause, bytes: number): RequestCounts {
    const counts = getOrCreate(this.byCause, cause, () => ({
      requests: 0,
      requestBytes: 0,
      responseBytes: 0
    }))
    counts.requests++
    counts.requestBytes += bytes
    return counts
  }

  countMessage(bytes: number): void {
    this.sent.messages++
    this.sent.bytes += bytes
  }
}

/** The traffic of a node, by the id of the peer. */
export class Traffic {
  readonly byPeer = new Map<string, PeerTraffic>()

  with(id: string): PeerTraffic {
    return getOrCreate(this.byPeer, id, () => new PeerTraffic())
  }
}
