import { AnnealError, DecodeError } from '../../../core/errors.ts'
import { mebi, peerBytesPerMsMin } from '../../../core/limits.ts'
import type { Clock } from '../../../core/ports.ts'
import {
  encodeResponse,
  inTransitResponse,
  laneCount,
  type Respond,
  type ResponseFrame
} from '../messages.ts'

/** One delivery of a request: the first, or a retry. */
interface Attempt {
  readonly number: number
  /**
   * Whether the response carries rows. Such a response is not sent again while it is in transit, because the copy would
   * block a slow link.
   */
  readonly fetchesRows: boolean
  readonly connection: object
  readonly respond: Respond
}

interface SentResponse {
  readonly frame: ResponseFrame
  /**
   * The connection of the attempt. A response counts as lost if a retry uses another connection or comes after
   * `arrivesByMs`.
   */
  readonly connection: object
  readonly arrivesByMs: number
}

const responsesMax = 16
const responseBytesMax = 8 * mebi
/** The most gaps that are remembered. An initiator has far fewer requests in flight. */
const gapsMax = 256

export const staleResponse = encodeResponse({ step: { case: 'stale', value: true } })

/** Executes each request of a session once, and answers retries from the latest responses. */
export class ResponseCache {
  readonly #clock: Clock
  readonly #running = new Map<number, Attempt[]>()
  /** The responses that were sent, by request number, the oldest first. */
  readonly #sent = new Map<number, SentResponse>()
  #sentBytes = 0
  #highest = 0
  /** Numbers up to `#highest` that may still be executed, because the request was overtaken or failed. */
  readonly #gaps = new Set<number>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Responds to an attempt exactly once, and calls `execute` if the request is new. */
  async handle(attempt: Attempt, execute: () => Promise<ResponseFrame>): Promise<void> {
    const { number } = attempt
    const running = this.#running.get(number)
    const sent = this.#sent.get(number)
    if (running !== undefined) running.push(attempt)
    else if (sent !== undefined) {
      const isInTransit =
        sent.connection === attempt.connection && this.#clock.monotonic() < sent.arrivesByMs
      this.#send(attempt, sent.frame, isInTransit)
    } else if (this.#claim(number)) {
      this.#running.set(number, [attempt])
      await execute().then(
        (frame) => this.#succeed(number, frame),
        (thrown: unknown) => this.#fail(number, thrown)
      )
    } else attempt.respond(staleResponse)
  }

  /** Answers all running requests as stale. */
  close(): void {
    for (const number of this.#running.keys()) {
      for (const { respond } of this.#finish(number)) respond(staleResponse)
    }
  }

  #claim(number: number): boolean {
    if (number <= this.#highest) return this.#gaps.delete(number)
    for (let n = Math.max(this.#highest + 1, number - gapsMax); n < number; n++) this.#addGap(n)
    this.#highest = number
    return true
  }

  #addGap(number: number): void {
    const [oldest = number] = this.#gaps.add(number)
    if (this.#gaps.size > gapsMax) this.#gaps.delete(oldest)
  }

  #succeed(number: number, frame: ResponseFrame): void {
    const attempts = this.#finish(number)
    for (const attempt of attempts) this.#send(attempt, frame, attempt !== attempts.at(-1))
    this.#sentBytes += frame.payload.length
    for (const [oldest, sent] of this.#sent) {
      const { size } = this.#sent
      // The response of each lane may be in transit, so it stays whatever its size.
      if (size <= laneCount || (size <= responsesMax && this.#sentBytes <= responseBytesMax)) break
      this.#sent.delete(oldest)
      this.#sentBytes -= sent.frame.payload.length
    }
  }

  #fail(number: number, thrown: unknown): void {
    const { code, message } =
      thrown instanceof DecodeError
        ? new AnnealError('bad_request', thrown.message)
        : AnnealError.from(thrown)
    this.#addGap(number)
    const failure = { kind: 'failure', code, message, details: '' } as const
    for (const { respond } of this.#finish(number)) respond(failure)
  }

  #finish(number: number): readonly Attempt[] {
    const attempts = this.#running.get(number) ?? []
    this.#running.delete(number)
    return attempts
  }

  #send(attempt: Attempt, frame: ResponseFrame, isCopy: boolean): void {
    if (isCopy && attempt.fetchesRows) return attempt.respond(inTransitResponse)
    const arrivesByMs = this.#clock.monotonic() + frame.payload.length / peerBytesPerMsMin
    this.#sent.set(attempt.number, { frame, connection: attempt.connection, arrivesByMs })
    attempt.respond(frame)
  }
}
