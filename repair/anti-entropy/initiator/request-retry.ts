import { equalBytes } from '../../../core/bytes.ts'
import { AnnealError } from '../../../core/errors.ts'
import { peerBytesPerMsMin } from '../../../core/limits.ts'
import type { Channel, RandomSource } from '../../../core/ports.ts'
import { tooLate, withTimeLimit } from '../../../core/waiting.ts'
import type { Frame, KeyBatch } from '../../../proto/gen/anneal/peer/v1/peer_pb.ts'
import {
  type FailureFrame,
  inTransitResponse,
  type RequestFrame,
  type ResponseFrame
} from '../messages.ts'
import type { SessionPorts, SessionWorker } from '../session-worker.ts'

export type RequestOutcome =
  | ResponseFrame
  | FailureFrame
  | { readonly kind: 'noResponse'; readonly reason: string }
  | {
      readonly kind: Exclude<Frame['body']['case'] | keyof KeyBatch, 'antiEntropyReply' | 'failure'>
    }

export interface InitiatorOptions extends SessionPorts {
  readonly random: RandomSource
  /** Sends a frame over the peer link and calls back exactly once. */
  readonly request: (
    peer: string,
    channel: Channel,
    body: RequestFrame,
    timeoutMs: number,
    callback: (outcome: RequestOutcome) => void
  ) => void
}

export const requestTimeoutMs = 10_000
const attemptsMax = 3
const retryDelayMs = 250
/**
 * The largest factor by which the timeout grows. It is capped, because only a retry reveals that the peer has lost the
 * session.
 */
const timeoutFactorMax = 4
/** How long a reachable peer may take to recompute a tree or to send the largest row. */
const slowResponseMs = 3_600_000

const timedOut = { kind: 'noResponse', reason: 'timeout' } as const

/**
 * Sends a request until any of its attempts is answered. Timeouts of a slow request do not count as failed attempts.
 *
 * Errors: the peer's failure, `overloaded`, or `timeout`.
 */
export async function sendWithRetries(
  { clock, random, request }: InitiatorOptions,
  worker: SessionWorker,
  peer: string,
  frame: RequestFrame,
  isSlow: boolean
): Promise<ResponseFrame> {
  const answered = Promise.withResolvers<ResponseFrame>()
  const slowUntilMs = isSlow ? clock.monotonic() + slowResponseMs : 0
  let failures = 0
  for (let factor = 1; ; factor = Math.min(2 * factor, timeoutFactorMax)) {
    const timeoutMs = requestTimeoutMs * factor + frame.payload.length / peerBytesPerMsMin
    const outcome = await worker.run(async () => {
      const failed = Promise.withResolvers<RequestOutcome>()
      const first = Promise.race([answered.promise, failed.promise])
      const inTime = withTimeLimit(worker, timeoutMs, first)
      request(peer, 'bulk', frame, isSlow ? slowResponseMs : timeoutMs, (reply) => {
        if (reply.kind !== 'antiEntropyReply') failed.resolve(reply)
        else if (!equalBytes(reply.payload, inTransitResponse.payload)) answered.resolve(reply)
      })
      const result = await inTime
      return result === tooLate ? timedOut : result
    })
    if (outcome.kind === 'antiEntropyReply') return outcome
    if (outcome.kind === 'failure' && outcome.code !== 'overloaded') {
      // Every membership change causes epoch mismatches. The peer then counts as busy, not as failing.
      const code = outcome.code === 'epoch' ? 'overloaded' : outcome.code
      throw new AnnealError(code, `${peer}: ${outcome.message}`)
    }
    const reason = outcome.kind === 'noResponse' ? outcome.reason : `unexpected ${outcome.kind}`
    if (reason !== 'timeout' || clock.monotonic() >= slowUntilMs) failures++
    if (failures === attemptsMax) {
      if (outcome.kind === 'failure') throw new AnnealError('overloaded', outcome.message)
      throw new AnnealError('timeout', `no response from ${peer}: ${reason}`)
    }
    if (reason !== 'timeout') await worker.sleep(retryDelayMs * (0.5 + random.fraction()))
  }
}
