import { AnnealError } from '../../core/errors.ts'
import { kibi } from '../../core/limits.ts'
import type { Clock } from '../../core/ports.ts'
import { RateMeter } from '../../core/rate-meter.ts'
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
  readonly #meters = new Map<string, RateMeter>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /**
   * Takes `count` requests from the token's balance, of which `paid` were taken before. Returns the error if the token is
   * over its rate. A refused request costs nothing, and gets back what it has paid.
   */
  take({ name, requestsPerSecond: rate }: Grant, count: number, paid: number): AnnealError | null {
    if (!rate) return null
    const meter = this.#meterOf(name, rate)
    const nowMs = this.#clock.monotonic()
    meter.take(-paid, nowMs)
    const retryAfter = Math.ceil(meter.waitMsFor(1, nowMs) / 1000)
    if (retryAfter === 0) {
      meter.take(count, nowMs)
      return null
    }
    const message = `the token ${name} is over its rate limit of ${rate} requests per second on this node, so nothing was read or stored: retry in ${retryAfter} s`
    return new AnnealError('rate_limited', message, { retryAfter, stored: false, applied: false })
  }

  /** Takes `count` requests from the token's balance, even if that is used up. */
  owe({ name, requestsPerSecond: rate }: Grant, count: number): void {
    if (rate) this.#meterOf(name, rate).take(count, this.#clock.monotonic())
  }

  isInDebt({ name, requestsPerSecond: rate }: Grant): boolean {
    return rate ? this.#meterOf(name, rate).balanceAt(this.#clock.monotonic()) < 0 : false
  }

  #meterOf(name: string | null, rate: number): RateMeter {
    return this.#meters.getOrInsertComputed(`${rate} ${name}`, () => new RateMeter(rate, rate))
  }
}
