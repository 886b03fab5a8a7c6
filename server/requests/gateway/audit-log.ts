import type { IncomingMessage, ServerResponse } from 'node:http'
import type { AnnealError } from '../../../core/errors.ts'
import type { Clock, Log, Timers } from '../../../core/ports.ts'
import { redact } from '../../../core/redaction.ts'

interface Call {
  readonly id: string
  readonly request: IncomingMessage
  readonly response: ServerResponse
}

/** So many lines at once, and then so many a second. */
interface Rate {
  readonly burst: number
  readonly perSecond: number
}

const perToken: Rate = { burst: 300, perSecond: 1 }
const perAddress: Rate = { burst: 100, perSecond: 1 }
const allAddresses: Rate = { burst: 300, perSecond: 5 }
const summaryMs = 10_000
const summarySourcesMax = 16
/** The budgets count lines, so a client must not choose their length. */
const pathCharsMax = 256
/** A name that is long enough to be a mistyped root token. */
const longTokenName = /(?<=^\/admin\/tokens\/).{16,}/

/**
 * Logs administrative actions and refusals. Actions are never left out. Refusals have a budget for each token, and for
 * each address without a token, so that a flood neither fills the log nor hides the refusals of other clients.
 */
export class AuditLog {
  readonly #log: Log
  readonly #clock: Clock
  readonly #timers: Timers
  /** When each budget is full again (the generic cell rate algorithm). */
  readonly #fullAtMs = new Map<string, number>()
  #leftOut = new Map<string, number>()
  #isSummaryDue = false

  constructor(log: Log, clock: Clock, timers: Timers) {
    this.#log = log
    this.#clock = clock
    this.#timers = timers
  }

  /** Logs the call when it ends, with the `details` that it has by then. */
  action(call: Call, tokenName: string | null, details: object): void {
    const { response } = call
    // A closed socket no longer knows its address.
    const fields = { audit: 'action', ...describe(call, tokenName) }
    const write = () => {
      const status = response.headersSent ? response.statusCode : null
      this.#log.info({ ...fields, status, ...details }, 'administrative action')
    }
    if (response.closed) write()
    else response.once('close', write)
  }

  refusal(
    call: Call,
    tokenName: string | null,
    { code, message }: Pick<AnnealError, 'code' | 'message'>
  ): void {
    const source = tokenName === null ? `address ${addressOf(call)}` : `token ${tokenName}`
    const budgets: Record<string, Rate> =
      tokenName === null ? { [source]: perAddress, all: allAddresses } : { [source]: perToken }
    if (this.#spend(Object.entries(budgets))) {
      const fields = { audit: 'refusal', ...describe(call, tokenName), code, reason: message }
      this.#log.warn(fields, 'access refused')
    } else {
      const hasRoom = this.#leftOut.has(source) || this.#leftOut.size < summarySourcesMax
      const counted = hasRoom ? source : 'others'
      this.#leftOut.set(counted, (this.#leftOut.get(counted) ?? 0) + 1)
    }
    if (this.#isSummaryDue) return
    this.#isSummaryDue = true
    this.#timers.set(() => this.summarize(), summaryMs)
  }

  /** Logs how many refusals were left out, and forgets the budgets that are full. */
  summarize(): void {
    this.#isSummaryDue = false
    const nowMs = this.#clock.monotonic()
    for (const [source, atMs] of this.#fullAtMs) if (atMs <= nowMs) this.#fullAtMs.delete(source)
    if (this.#leftOut.size === 0) return
    const sources = [...this.#leftOut].map(([source, count]) => ({ source, count }))
    const leftOut = sources.reduce((sum, { count }) => sum + count, 0)
    this.#log.warn({ audit: 'summary', leftOut, sources }, 'too many refusals to log each')
    this.#leftOut = new Map()
  }

  /** Takes one line from all of the budgets, or from none. */
  #spend(budgets: readonly [string, Rate][]): boolean {
    const nowMs = this.#clock.monotonic()
    const spent: [string, number][] = []
    for (const [source, { burst, perSecond }] of budgets) {
      const owedMs = Math.max(0, (this.#fullAtMs.get(source) ?? nowMs) - nowMs) + 1000 / perSecond
      if (owedMs > (burst * 1000) / perSecond) return false
      spent.push([source, nowMs + owedMs])
    }
    for (const [source, atMs] of spent) this.#fullAtMs.set(source, atMs)
    return true
  }
}

function addressOf({ request }: Call): string {
  return request.socket.remoteAddress ?? 'unknown'
}

/** Omits the query, in which a client may have put a secret. */
function describe(call: Call, tokenName: string | null) {
  const { method, url = '' } = call.request
  const [given = ''] = url.split('?', 1)
  const redacted = redact(given.slice(0, pathCharsMax * 16).replace(longTokenName, '[redacted]'))
  const path = redacted.length > pathCharsMax ? `${redacted.slice(0, pathCharsMax)}...` : redacted
  return { tokenName, address: addressOf(call), requestId: call.id, method, path }
}
