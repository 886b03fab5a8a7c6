export interface HandoverWatchOptions {
  /** For so long there may be no hint less before it counts as stuck. */
  readonly stallMs: number
  /** Nobody waits longer, however many hints there are. */
  readonly lastsMsMax: number
}

/**
 * Whether hints are being handed over, so that an exchange had better wait: it would ship the same writes a second time,
 * and cost users the more the more there are. Nothing is lost by that. No write counts as proven while it is a hint.
 */
export class HandoverWatch {
  readonly #options: HandoverWatchOptions
  #least = Number.POSITIVE_INFINITY
  #lessSinceMs = 0
  #beganMs = 0

  constructor(options: HandoverWatchOptions) {
    this.#options = options
  }

  /** Is told how many are left at the moment; none, too, where nobody can take them. */
  isUnderWay(hints: number, nowMs: number): boolean {
    const { stallMs, lastsMsMax } = this.#options
    if (hints === 0) {
      this.#least = Number.POSITIVE_INFINITY
      return false
    }
    if (this.#least === Number.POSITIVE_INFINITY) this.#beganMs = nowMs
    if (hints < this.#least) {
      this.#least = hints
      this.#lessSinceMs = nowMs
    }
    return nowMs - this.#lessSinceMs < stallMs && nowMs - this.#beganMs < lastsMsMax
  }
}
