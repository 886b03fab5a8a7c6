import type { Clock, Log } from '../../core/ports.ts'
import type { RefusalCode } from './handshake.ts'

const quietMs = 60_000
/** A node that is refused tries again within two seconds. */
const lastsMs = 10_000
const rememberedMax = 256

interface Remembered {
  readonly code: RefusalCode
  readonly detail: string
  readonly loggedMs: number
  readonly lastMs: number
}

/** Logs a refused handshake once a minute for each reason: a misconfigured peer tries again every two seconds. */
export class RefusalLog {
  readonly #log: Log
  readonly #clock: Clock
  readonly #remembered = new Map<string, Remembered>()

  constructor(log: Log, clock: Clock) {
    this.#log = log
    this.#clock = clock
  }

  refused(remote: string, code: RefusalCode, detail: string): void {
    if (code === 'itself') return
    const key = `${code} ${detail}`
    const nowMs = this.#clock.monotonic()
    const known = this.#remembered.get(key)
    const isQuiet = known !== undefined && nowMs - known.loggedMs < quietMs
    if (known === undefined && this.#remembered.size >= rememberedMax) this.#remembered.clear()
    const loggedMs = isQuiet ? known.loggedMs : nowMs
    this.#remembered.set(key, { code, detail, loggedMs, lastMs: nowMs })
    if (!isQuiet) this.#log.error({ remote, code, detail }, 'peer refused')
  }

  /** What was said to nodes that were refused for this reason and go on trying. */
  recent(code: RefusalCode): readonly string[] {
    const sinceMs = this.#clock.monotonic() - lastsMs
    const recent = [...this.#remembered.values()].filter((one) => one.lastMs >= sinceMs)
    return recent.filter((one) => one.code === code).map(({ detail }) => detail)
  }
}
