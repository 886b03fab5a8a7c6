/** The time limits of a call and of its requests. */
import type { Call } from './call.ts'

const defaultTimeoutMs = 10_000
/** How much longer than the server's timeout the client waits. */
const graceMs = 5000
/** The default of the server's `http.requestTimeoutMs`, within which a request must arrive. */
const arrivalMsMax = 30_000
const slowestBytesPerSecond = 16 * 1024
/** The server takes a second for each such amount of a large value. */
const storedBytesPerSecond = 1024 * 1024

/** The option `timeoutMs` of a client. Without it, a limit grows with the bytes that a call sends or receives. */
export class TimeLimits {
  readonly #chosenMs: number | undefined

  /** Throws TypeError unless the time is above 0. */
  constructor(chosenMs: number | undefined) {
    if (chosenMs !== undefined && !(chosenMs > 0))
      throw new TypeError(`timeoutMs is ${chosenMs}: it must be above 0`)
    this.#chosenMs = chosenMs
  }

  /** Returns the time limit of a call. It outlasts the server's timeout, so that the server's error reaches the caller. */
  ofCall({ serverTimeoutMs, body }: Call): number {
    const serverMs = serverTimeoutMs === undefined ? 0 : serverTimeoutMs + graceMs
    return (
      Math.max(this.#chosenMs ?? defaultTimeoutMs, serverMs) + this.transferMs(body?.length ?? 0)
    )
  }

  /** Returns the time that a body of this size adds to a limit. */
  transferMs(bytes: number): number {
    if (this.#chosenMs !== undefined) return 0
    const linkMs = Math.min(1000 * Math.floor(bytes / slowestBytesPerSecond), arrivalMsMax)
    return linkMs + 1000 * Math.floor(bytes / storedBytesPerSecond)
  }
}

/** Calls `onEnd` at a deadline that may be put off. Like `AbortSignal.timeout`, it does not keep a process running. */
export class RequestTimer {
  /** The time by which the deadline has been put off. */
  addedMs = 0
  hasEnded = false
  readonly #onEnd: () => void
  #signal: AbortSignal | null = null

  /** `deadlineMs` is by `performance.now`. */
  constructor(deadlineMs: number, onEnd: () => void) {
    this.#onEnd = onEnd
    this.#ringIn(deadlineMs - performance.now(), 0)
  }

  stop(): void {
    if (this.#signal !== null) this.#signal.onabort = null
  }

  #ringIn(delayMs: number, usedMs: number): void {
    this.#signal = AbortSignal.timeout(Math.max(1, Math.ceil(delayMs)))
    this.#signal.onabort = () => {
      if (this.addedMs > usedMs) return this.#ringIn(this.addedMs - usedMs, this.addedMs)
      this.hasEnded = true
      this.#onEnd()
    }
  }
}
