import { AnnealError } from '../../core/errors.ts'
import { getOrCreate } from '../../core/maps.ts'
import type { Clock } from '../../core/ports.ts'
import type { Grant } from '../cluster/access/permissions.ts'

/**
 * Holds each access token to its `requestsPerSecond` on this node (decision 0103). A token saves up at most one second of
 * requests. A batch of any size passes while one request is left, and the token then waits until it has paid the debt.
 */
export class TokenRates {
  readonly #clock: Clock
  /** By rate and name. The limit on tokens bounds the map. */
  readonly #balances = new Map<string, { requests: number; atMs: number }>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /**
   * Takes `count` requests from the token's balance, of which `paid` were taken before. Returns the error if the token is
   * over its rate. A refused request costs nothing, and gets back what it has paid.
   */
  take({ name, requestsPerSecond: rate }: Grant, count: number, paid: number): AnnealError | null {
    if (!rate) return null
    const atMs = this.#clock.monotonic()
    const balance = getOrCreate(this.#balances, `${rate} ${name}`, () => ({ requests: rate, atMs }))
    const earned = (rate * (atMs - balance.atMs)) / 1000
    balance.requests = Math.min(rate, balance.requests + paid + earned)
    balance.atMs = atMs
    if (balance.requests >= 1) {
      balance.requests -= count
      return null
    }
    const retryAfter = Math.ceil((1 - balance.requests) / rate)
    const message = `the token ${name} is over its rate limit of ${rate} requests per second on this node, so nothing was read or stored: retry in ${retryAfter} s`
    return new AnnealError('rate_limited', message, { retryAfter, stored: false, applied: false })
  }
}
