import type { AnnealError } from '../../core/errors.ts'
import { sumOf } from '../../core/lists.ts'
import { increaseCount } from '../../core/maps.ts'
import type { Clock, Log, Timers } from '../../core/ports.ts'
import { RateMeter } from '../../core/rate-meter.ts'

export interface AuditedCaller {
  readonly address: string
  /** The fields that identify the request in a line, short and without secrets. */
  describe(): object
}

/** The budgets of lines: a number per second, and a burst. */
const perToken = (): RateMeter => new RateMeter(1, 300)
const perAddress = (): RateMeter => new RateMeter(1, 100)
const summaryMs = 10_000
const summarySourcesMax = 16

/**
 * Logs administrative actions and refusals. An action that may have had an effect is never left out. Other
 * lines have a budget for each token, and for each address without a token. A flood can thus neither fill the log nor
 * hide the refusals of other clients.
 */
export class AuditLog {
  readonly #log: Log
  readonly #clock: Clock
  readonly #timers: Timers
  readonly #budgets = new Map<string, RateMeter>()
  readonly #allAddresses = new RateMeter(5, 300)
  readonly #leftOut = new Map<string, number>()
  #isSummaryDue = false

  constructor(log: Log, clock: Clock, timers: Timers) {
    this.#log = log
    this.#clock = clock
    this.#timers = timers
  }

  /** Logs an administrative action. `status` is null if the client disconnected before the response. */
  action(
    caller: AuditedCaller,
    tokenName: string | null,
    status: number | null,
    details: object
  ): void {
    const isRejected = status !== null && status >= 400 && status < 500
    if (isRejected && !this.#mayLog(caller, tokenName)) return
    const fields = { audit: 'action', ...describe(caller, tokenName), status, ...details }
    this.#log.info(fields, 'administrative action')
  }

  refusal(
    caller: AuditedCaller,
    tokenName: string | null,
    { code, message }: Pick<AnnealError, 'code' | 'message'>
  ): void {
    if (!this.#mayLog(caller, tokenName)) return
    const fields = { audit: 'refusal', ...describe(caller, tokenName), code, reason: message }
    this.#log.warn(fields, 'access refused')
  }

  /** Takes a line from the client's budget, or counts it for the summary. */
  #mayLog({ address }: AuditedCaller, tokenName: string | null): boolean {
    const source = tokenName === null ? `address ${address}` : `token ${tokenName}`
    const own = this.#budgets.get(source) ?? (tokenName === null ? perAddress() : perToken())
    const budgets = tokenName === null ? [own, this.#allAddresses] : [own]
    const nowMs = this.#clock.monotonic()
    // The line is taken from all of the budgets, or from none.
    const mayLog = budgets.every((budget) => budget.balanceAt(nowMs) >= 1)
    if (mayLog) {
      this.#budgets.set(source, own)
      for (const budget of budgets) budget.take(1, nowMs)
    } else {
      const hasRoom = this.#leftOut.has(source) || this.#leftOut.size < summarySourcesMax
      increaseCount(this.#leftOut, hasRoom ? source : 'others')
    }
    if (!this.#isSummaryDue) this.#timers.set(() => this.summarize(), summaryMs)
    this.#isSummaryDue = true
    return mayLog
  }

  /** Logs how many refusals were left out, and forgets the budgets that are full. */
  summarize(): void {
    this.#isSummaryDue = false
    const nowMs = this.#clock.monotonic()
    for (const [source, budget] of this.#budgets)
      if (budget.balanceAt(nowMs) === budget.savedMax) this.#budgets.delete(source)
    if (this.#leftOut.size === 0) return
    const sources = [...this.#leftOut].map(([source, count]) => ({ source, count }))
    const leftOut = sumOf(sources, ({ count }) => count)
    this.#log.warn({ audit: 'summary', leftOut, sources }, 'too many refusals to log each')
    this.#leftOut.clear()
  }
}

function describe(caller: AuditedCaller, tokenName: string | null): object {
  return { tokenName, address: caller.address, ...caller.describe() }
}
