/** Tells a frozen node from a busy one, so that a call leaves the first and waits for the second (docs/internals/requests.md#repeats-by-a-client). */
import { AnnealClientError } from './client-error.ts'

/** The least time that a node may be quiet before it is probed, and the least time that it has for the probe. */
const patienceMsMin = 500
/** On a slow network the patience is this many usual round trips, because a probe may need a new TLS connection. */
const roundTripsOfPatience = 4
/** The weight of the latest round trip in the usual one. */
const smoothing = 1 / 8
/** A time limit that ends this much too late shows that the client itself was stalled. */
const stallMs = 200

/** Asks a node for `/livez`, without the access token. Rejects with AnnealClientError if there is no response. */
export type Probe = (node: string, timeoutMs: number) => Promise<unknown>

interface WatchedNode {
  /** The functions that give up the requests that wait for the node. */
  readonly waiting: Set<() => void>
  /** When the node has last answered any request, by `performance.now`. */
  answeredAtMs: number
  isProbing: boolean
}

/** A node is silent if it has answered nothing for a while, and then does not answer a probe either. */
export class SilenceDetector {
  readonly #probe: Probe
  readonly #nodes = new Map<string, WatchedNode>()
  #usualRoundTripMs = 0

  constructor(probe: Probe) {
    this.#probe = probe
  }

  noteAnswer(node: string): void {
    this.#watched(node).answeredAtMs = performance.now()
  }

  noteRoundTrip(tookMs: number): void {
    this.#usualRoundTripMs += smoothing * (tookMs - this.#usualRoundTripMs)
  }

  /** Watches a node while a request waits for it, and calls `giveUp` if it is silent. Returns the function that stops this. */
  watch(node: string, giveUp: () => void): () => void {
    const watched = this.#watched(node)
    let intervalMs = this.#patienceMs
    const check = () => {
      const leftMs = watched.answeredAtMs + this.#patienceMs - performance.now()
      if (leftMs > 0) {
        timer = setTimeout(check, leftMs)
        return
      }
      if (!watched.isProbing) void this.#giveUpIfSilent(node, watched)
      // The interval grows, so that a long poll costs only a few probes.
      intervalMs *= 2
      timer = setTimeout(check, intervalMs)
    }
    let timer = setTimeout(check, intervalMs)
    watched.waiting.add(giveUp)
    return () => {
      clearTimeout(timer)
      watched.waiting.delete(giveUp)
    }
  }

  get #patienceMs(): number {
    return Math.max(patienceMsMin, roundTripsOfPatience * this.#usualRoundTripMs)
  }

  #watched(node: string): WatchedNode {
    let watched = this.#nodes.get(node)
    if (watched === undefined) {
      watched = { waiting: new Set(), answeredAtMs: -Infinity, isProbing: false }
      this.#nodes.set(node, watched)
    }
    return watched
  }

  async #giveUpIfSilent(node: string, watched: WatchedNode): Promise<void> {
    const startMs = performance.now()
    const limitMs = this.#patienceMs
    watched.isProbing = true
    // Only a timeout counts. A node that is stopping refuses connections, and still answers the requests that it has.
    const hasTimedOut = await this.#probe(node, limitMs).then(() => false, isTimeout)
    watched.isProbing = false
    const wasStalled = performance.now() > startMs + limitMs + stallMs
    if (!hasTimedOut || wasStalled || watched.answeredAtMs >= startMs) return
    for (const giveUp of watched.waiting) giveUp()
  }
}

function isTimeout(thrown: unknown): boolean {
  const cause = thrown instanceof AnnealClientError ? thrown.cause : null
  return cause instanceof Error && cause.name === 'TimeoutError'
}
