import type { Channel } from '../../core/ports.ts'
import { FailureDetector } from './failure-detector.ts'
import type { PeerLink } from './peer-link.ts'
import { ReportedHints } from './reported-hints.ts'
import type { Pong, Speed } from './requests.ts'

/** The two outgoing links to one address, and the state of the node that answers there. */
export class RemoteNode {
  readonly small: PeerLink
  readonly bulk: PeerLink
  readonly detector: FailureDetector
  readonly clock = new PeerClock()
  hints = new ReportedHints()
  /** The latest heartbeat reply since the links came up. */
  pong: Pong | null = null
  /** What the peer has last said about its speed, in a ping or a pong. */
  speed: Speed | null = null
  /** When the peer's latest ping arrived. A pong that was requested before it may have older figures. */
  pingReceivedMs = -Infinity
  /** This node's ring when it sent the ping that `pong` answers. */
  pongEpoch = ''
  /** A round of gossip has succeeded since the links came up, so this node has all that the peer had then. */
  hasGossiped = false
  /** The heartbeat digests of both nodes, as they were before the last complete round that a heartbeat has started. */
  gossipedDigests = ''
  /** Null unless a round of gossip is running. Then it lists the callers that wait for the next one. */
  nextGossip: (() => void)[] | null = null
  /** A connection attempt has failed, or a link was lost. */
  hasFailed = false
  /** When the oldest unanswered ping was sent. */
  awaitsPongSinceMs: number | null = null
  /** For a peer outside the circle: when the first request was sent after the peer was last heard. */
  unansweredSinceMs: number | null = null
  /** When the peer last sent something, or got a request while it had none. */
  quietSinceMs = 0
  /** When the peer last got a request for which a client may wait. */
  askedForClientMs = -Infinity
  /** Monotonic times of the latest ping, and of the latest work that depended on this link. See `Heartbeats`. */
  pingedAtMs = -Infinity
  usedAtMs = -Infinity
  /** The monotonic time of the latest probe of the bulk connection. */
  probedAtMs = -Infinity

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

  get hasRequests(): boolean {
    return this.small.inFlight + this.bulk.inFlight > 0
  }

  /** Whether a ping is unanswered, or a request waits and the peer has sent nothing after `sinceMs`. */
  owesResponse(sinceMs: number): boolean {
    return (
      this.awaitsPongSinceMs !== null || (this.hasRequests && !this.detector.hasHeardAfter(sinceMs))
    )
  }

  /** Notes a message from the peer. */
  heard(nowMs: number): void {
    this.unansweredSinceMs = null
    this.quietSinceMs = nowMs
    this.detector.heard(nowMs)
  }

  /** Forgets the state of the previous connection, which may have led to another process. */
  connected(nowMs: number): void {
    this.pong = null
    this.speed = null
    this.awaitsPongSinceMs = null
    this.unansweredSinceMs = null
    this.hints = new ReportedHints()
    this.hasGossiped = false
    this.gossipedDigests = ''
    this.detector.connected(nowMs)
  }
}

/** The fraction by which a peer's clock may run slower than ours. */
const driftMax = 0.001

/**
 * A lower bound on the monotonic clock of a peer. A deadline derived from it is never too late,
 * however long the peer's reading took to arrive.
 */
class PeerClock {
  #theirMs = 0
  #ownMs = 0

  at(nowMs: number): number {
    return this.#theirMs + nowMs - this.#ownMs
  }

  set(theirMs: number, nowMs: number): void {
    this.#theirMs = theirMs
    this.#ownMs = nowMs
  }

  /**
   * Keeps the tighter of the old bound and a reading that was requested at `askedMs`. Drops the old
   * bound if the reading contradicts it, as after the peer's machine was suspended.
   */
  update(theirMs: number, askedMs: number, nowMs: number): void {
    const oldMs = this.#theirMs + (nowMs - this.#ownMs) * (1 - driftMax)
    const isPossible = oldMs <= theirMs + (nowMs - askedMs)
    this.set(isPossible ? Math.max(oldMs, theirMs) : theirMs, nowMs)
  }
}
