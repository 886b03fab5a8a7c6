import type { Clock, Log } from '../../core/ports.ts'
import type { RefusalCode } from './handshake.ts'

const quietMs = 60_000
/** How long a refusal is reported. A refused node retries within two seconds, so an older refusal no longer applies. */
const lastsMs = 10_000
const rememberedMax = 256
/** The refusals that a dialer without the secret can cause. */
const strangerCodes: readonly RefusalCode[] = ['secret', 'malformed', 'protocol']

interface Refusal {
  readonly code: RefusalCode
  readonly detail: string
  readonly loggedMs: number
  readonly lastMs: number
}

/** Logs each distinct handshake refusal at most once a minute. */
export class RefusalLog {
  readonly #log: Log
  readonly #clock: Clock
  readonly #remembered = new Map<string, Refusal>()

  constructor(log: Log, clock: Clock) {
    this.#log = log
    this.#clock = clock
  }

  refused(
    remote: string,
    code: RefusalCode,
    detail: string,
    direction: 'incoming' | 'outgoing'
  ): void {
    if (code === 'itself') return
    // A stranger chooses its port and its node id, and must not get a line for each.
    const isStranger = direction === 'incoming' && strangerCodes.includes(code)
    const key = `${code} ${isStranger ? remote.replace(/:\d+$/, '') : detail}`
    const nowMs = this.#clock.monotonic()
    const known = this.#remembered.get(key)
    const isQuiet = known !== undefined && nowMs - known.loggedMs < quietMs
    if (known === undefined && this.#remembered.size >= rememberedMax) {
      for (const [old, { lastMs }] of this.#remembered) {
        if (!isStranger || nowMs - lastMs >= quietMs) this.#remembered.delete(old)
      }
      if (this.#remembered.size >= rememberedMax) return
    }
    const loggedMs = isQuiet ? known.loggedMs : nowMs
    this.#remembered.set(key, { code, detail, loggedMs, lastMs: nowMs })
    if (!isQuiet) this.#log.error({ remote, code, detail }, 'peer refused')
  }

  /** The refusals between this node and other clusters that still recur. */
  foreign(): readonly Refusal[] {
    const sinceMs = this.#clock.monotonic() - lastsMs
    return [...this.#remembered.values()].filter(
      ({ code, lastMs }) => code === 'cluster_id' && lastMs >= sinceMs
    )
  }
}
