/** The fraction by which a peer's clock may run slower than ours. */
const driftMax = 0.001

/**
 * A lower bound on the monotonic clock of a peer. A deadline derived from it is never too late,
 * however long the peer's reading took to arrive.
 */
export class PeerClock {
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
