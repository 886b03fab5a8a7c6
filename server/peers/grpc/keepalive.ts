/**
 * The number of beats that the peer has to answer. It takes several, because the kernel may buffer megabytes before a
 * write shows progress.
 */
const unansweredBeatsMax = 4
/**
 * The beats between two keepalives on an idle connection. NAT gateways and load balancers drop a connection after four
 * idle minutes or more.
 */
const idleBeats = 60

/**
 * Decides when a connection sends a one-way keepalive, and when its peer is gone. The keepalive of gRPC needs a round
 * trip, and so closes a slow connection on which its ping waits behind megabytes of data.
 *
 * A connection that may be idle sends a keepalive only to acknowledge data, even part of a message, and rarely otherwise.
 */
export class Keepalive {
  /** If false, the peer sends a keepalive at every beat and expects one too. */
  mayIdle = false
  silentBeats = 0
  /** The beats since this side sent an unanswered message. Null if the peer has been heard since the last message. */
  #unansweredBeats: number | null = null
  #beatsSinceSend = 0
  #owesAnswer = false
  #hasReceived = false

  sent(): void {
    this.#unansweredBeats ??= 0
    this.#beatsSinceSend = 0
    this.#owesAnswer = false
  }

  received(isData: boolean): void {
    this.#hasReceived = true
    this.#owesAnswer ||= isData
  }

  /**
   * Decides what to do at a beat. `isHeard` is true if the socket has shown activity of the peer since the last beat.
   */
  beat(isHeard: boolean): 'send' | 'wait' | 'close' {
    const isPartial = isHeard && !this.#hasReceived
    this.#hasReceived = false
    this.silentBeats = isHeard ? 0 : this.silentBeats + 1
    if (isHeard) this.#unansweredBeats = null
    else if (this.#unansweredBeats !== null) this.#unansweredBeats++
    const waitedBeats = this.mayIdle ? (this.#unansweredBeats ?? 0) : this.silentBeats
    if (waitedBeats >= unansweredBeatsMax || this.silentBeats >= 3 * idleBeats) return 'close'
    const isDue = ++this.#beatsSinceSend >= idleBeats || this.#owesAnswer || isPartial
    if (this.mayIdle && !isDue) return 'wait'
    this.#beatsSinceSend = 0
    this.#owesAnswer = false
    return 'send'
  }
}

const beats = new Map<number, { timer: NodeJS.Timeout; listeners: Set<() => void> }>()

/**
 * Calls the listener at every interval, and returns a function that stops the calls. All connections share one timer.
 */
export function onEveryBeat(intervalMs: number, listener: () => void): () => void {
  const listeners = beats.get(intervalMs)?.listeners ?? new Set()
  const beat = () => {
    for (const each of listeners) each()
  }
  const timer = beats.get(intervalMs)?.timer ?? setInterval(beat, intervalMs).unref()
  beats.set(intervalMs, { timer, listeners: listeners.add(listener) })
  return () => {
    if (!listeners.delete(listener) || listeners.size > 0) return
    clearInterval(timer)
    beats.delete(intervalMs)
  }
}
