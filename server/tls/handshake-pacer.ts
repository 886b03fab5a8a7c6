const perSecond = 20
const burst = 50
const addressesMax = 4096

/**
 * Spaces out the handshakes of each address, because a handshake costs this node far more than it costs an attacker.
 */
export class HandshakePacer {
  /** The time of the latest handshake that was granted to each address. */
  readonly #lastMs = new Map<string, number>()

  /** Returns how long the handshake must wait, or null if that is longer than `waitMsMax`. */
  reserve(address: string, nowMs: number, waitMsMax: number): number | null {
    const gapMs = 1000 / perSecond
    const earliestMs = nowMs - burst * gapMs
    const atMs = Math.max(this.#lastMs.get(address) ?? earliestMs, earliestMs) + gapMs
    if (atMs > nowMs + waitMsMax) return null
    if (this.#lastMs.size >= addressesMax) this.#lastMs.clear()
    this.#lastMs.set(address, atMs)
    return Math.max(0, atMs - nowMs)
  }
}
