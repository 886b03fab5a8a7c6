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
 * A connection that may be idle sends a keepalive only to acknowledge data, and rarely otherwise.
 */
export class Keepalive {
  /** If false, the peer sends a keepalive at every beat and expects one too. */
  mayIdle = false
  silentBeats = 0
  /** The beats since this side sent an unanswered message. Null if the peer has been heard since the last message. */
  #unansweredBeats: number | null = null
  #beatsSinceSend = 0
  #owesAnswer = false
  #isHeard = false

  sent(): void {
    this.#unansweredBeats ??= 0
    this.#beatsSinceSend = 0
    this.#owesAnswer = false
  }

  /** Records a sign of life from the peer. Data must be acknowledged, and a keepalive must not. */
  heard(isData: boolean): void {
    this.#isHeard = true
    this.#owesAnswer ||= isData
  }

  /** Decides what to do at a beat. */
  beat(): 'send' | 'wait' | 'close' {
    const isHeard = this.#isHeard
    this.#isHeard = false
    this.silentBeats = isHeard ? 0 : this.silentBeats + 1
    if (isHeard) this.#unansweredBeats = null
    else if (this.#unansweredBeats !== null) this.#unansweredBeats++
    const waitedBeats = this.mayIdle ? (this.#unansweredBeats ?? 0) : this.silentBeats
    if (waitedBeats >= unansweredBeatsMax || this.silentBeats >= 3 * idleBeats) return 'close'
    const isDue = ++this.#beatsSinceSend >= idleBeats || this.#owesAnswer
    if (this.mayIdle && !isDue) return 'wait'
    this.#beatsSinceSend = 0
    this.#owesAnswer = false
    return 'send'
  }
}
