import type { Cause } from './requests.ts'

/** The requests of one cause and their responses. A session counts as one request. Bytes are counted before compression. */
export interface RequestCounts {
  requests: number
  requestBytes: number
  responseBytes: number
}

/** Measures the traffic with one peer, over all connections since this process started. */
export class PeerTraffic {
  /** This node's own requests, so that a sum over all nodes has each request once. */
  readonly byCause = new Map<Cause, RequestCounts>()
  /** All messages to the peer, with requests or with responses, as the transport gets them. */
  readonly sent = { messages: 0, bytes: 0 }
  /** Sampled by heartbeats. */
  readonly roundTrip = new RoundTrip()

  /** Returns the counts to which the caller adds the bytes. */
  countRequest(cause: Cause): RequestCounts {
    const counts = this.byCause.getOrInsertComputed(cause, () => ({
      requests: 0,
      requestBytes: 0,
      responseBytes: 0
    }))
    counts.requests++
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
    return this.byPeer.getOrInsertComputed(id, () => new PeerTraffic())
  }
}

/** Estimates the round trip to a peer as TCP does (RFC 6298). Both figures are 0 before the first sample. */
export class RoundTrip {
  smoothedMs = 0
  #variationMs = 0

  /** A response that takes longer than this is unusually late. */
  get boundMs(): number {
    return this.smoothedMs + 4 * this.#variationMs
  }

  observe(sampleMs: number): void {
    const isFirst = this.smoothedMs === 0
    const errorMs = sampleMs - this.smoothedMs
    this.#variationMs = isFirst
      ? sampleMs / 2
      : this.#variationMs + (Math.abs(errorMs) - this.#variationMs) / 4
    this.smoothedMs += isFirst ? errorMs : errorMs / 8
  }
}
