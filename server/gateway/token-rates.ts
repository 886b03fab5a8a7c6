import { AnnealError } from '../../core/errors.ts'
import { kibi } from '../../core/limits.ts'
import type { Clock } from '../../core/ports.ts'
import type { Grant } from '../cluster/access/permissions.ts'

/** A script that has run for long counts as this many further requests. */
export const slowScriptCost = 50
const bytesPerRequest = 64 * kibi
const listedKeysPerRequest = 100

/** Returns the further requests that a large body, command or reply counts as. */
export function costOfBytes(bytes: number): number {
  return Math.floor(bytes / bytesPerRequest)
}

/** Returns the further requests that a page of a listing counts as. */
export function costOfKeys(keys: number): number {
  return Math.floor(keys / listedKeysPerRequest)
}

/**
 * Holds each access token to its `requestsPerSecond` on this node (docs/internals/requests.md#quotas-and-rates). A token saves up at most one second of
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
    const balance = this.#balanceOf(name, rate)
    balance.requests = Math.min(rate, balance.requests + paid)
    if (balance.requests >= 1) {
      balance.requests -= count
      return null
    }
    const retryAfter = Math.ceil((1 - balance.requests) / rate)
    const message = `the token ${name} is over its rate limit of ${rate} requests per second on this node, so nothing was read or stored: retry in ${retryAfter} s`
    return new AnnealError('rate_limited', message, { retryAfter, stored: false, applied: false })
  }

  /** Takes `count` requests from the token's balance, even if that is used up. */
  owe({ name, requestsPerSecond: rate }: Grant, count: number): void {
    if (rate) this.#balanceOf(name, rate).requests -= count
  }

  isInDebt({ name, requestsPerSecond: rate }: Grant): boolean {
    return rate ? this.#balanceOf(name, rate).requests < 0 : false
  }

  /** Returns the balance of a token, with all that it has earned up to now. */
  #balanceOf(name: string | null, rate: number): { requests: number } {
    const atMs = this.#clock.monotonic()
    const balance = this.#balances.getOrInsertComputed(`${rate} ${name}`, () => ({
      requests: rate,
      atMs
    }))
    const earned = (rate * (atMs - balance.atMs)) / 1000
    balance.requests = Math.min(rate, balance.requests + earned)
    balance.atMs = atMs
    return balance
  }
}
