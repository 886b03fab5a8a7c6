/** Meters work against a rate. It saves up at most `savedMax`, begins with that much, and may go into debt. Times are monotonic. */
export class RateMeter {
  perSecond: number
  savedMax: number
  #balance: number
  #atMs = Infinity

  constructor(perSecond: number, savedMax: number) {
    this.perSecond = perSecond
    this.savedMax = savedMax
    this.#balance = savedMax
  }

  /** Returns how much the rate allows now, which is negative during a debt. */
  balanceAt(nowMs: number): number {
    const earned = nowMs > this.#atMs ? (this.perSecond * (nowMs - this.#atMs)) / 1000 : 0
    this.#balance = Math.min(this.savedMax, this.#balance + earned)
    this.#atMs = nowMs
    return this.#balance
  }

  /** Returns how long it takes until the balance covers `amount`. */
  waitMsFor(amount: number, nowMs: number): number {
    const lacking = amount - this.balanceAt(nowMs)
    return lacking > 0 ? (1000 * lacking) / this.perSecond : 0
  }

  /** Takes `amount`, but leaves a debt of at most `debtMax`. Returns how long it takes to pay the debt. */
  take(amount: number, nowMs: number, debtMax = Infinity): number {
    this.#balance = Math.max(-debtMax, this.balanceAt(nowMs) - amount)
    return this.waitMsFor(0, nowMs)
  }
}
