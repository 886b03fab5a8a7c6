import type { Channel } from '../../core/ports.ts'
import type { Pong } from './codec/frames.ts'
import { FailureDetector } from './failure-detector.ts'
import { PeerClock } from './peer-clock.ts'
import type { PeerLink } from './peer-link.ts'
import { ReportedHints } from './reported-hints.ts'

/** The two outgoing links to one address, and the state of the node that answers there. */
export class RemoteNode {
  readonly small: PeerLink
  readonly bulk: PeerLink
  readonly detector: FailureDetector
  readonly clock = new PeerClock()
  hints = new ReportedHints()
  /** The latest heartbeat reply since the links came up. */
  pong: Pong | null = null
  /** A round of gossip has succeeded since the links came up, so this node has all that the peer had then. */
  hasGossiped = false
  /** Null unless a round of gossip is running. Then it lists the callers that wait for the next one. */
  nextGossip: (() => void)[] | null = null
  /** A connection attempt has failed, or a link was lost. */
  hasFailed = false
  /** When the oldest unanswered ping was sent. */
  awaitsPongSinceMs: number | null = null
  /** Monotonic times of the latest ping, and of the latest work that depended on this link. See `Heartbeats`. */
  pingedAtMs = Number.NEGATIVE_INFINITY
  usedAtMs = Number.NEGATIVE_INFINITY

  constructor(createLink: (channel: Channel) => PeerLink, silenceMs: number) {
    this.small = createLink('small')
    this.bulk = createLink('bulk')
    this.detector = new FailureDetector(silenceMs)
  }

  get links(): readonly PeerLink[] {
    return [this.small, this.bulk]
  }

  get isReady(): boolean {
    return this.small.isReady && this.bulk.isReady
  }

  /** Whether a ping is unanswered, or a request waits and the peer has sent nothing after `sinceMs`. */
  owesResponse(sinceMs: number): boolean {
    const hasRequests = this.small.inFlight + this.bulk.inFlight > 0
    return this.awaitsPongSinceMs !== null || (hasRequests && !this.detector.hasHeardAfter(sinceMs))
  }

  /** Forgets the state of the previous connection, which may have led to another process. */
  connected(nowMs: number): void {
    this.pong = null
    this.awaitsPongSinceMs = null
    this.hints = new ReportedHints()
    this.hasGossiped = false
    this.detector.connected(nowMs)
  }
}
