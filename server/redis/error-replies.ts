import { latin1Of } from '../../core/bytes.ts'
import { AnnealError } from '../../core/errors.ts'
import type { Log } from '../../core/ports.ts'
import type { StatisticsApi } from '../api/gateway-api.ts'
import { referencePage } from './commands/refused.ts'
import { error, type Reply, ReplyError } from './reply.ts'

/** Returns the UTF-8 encoding of a text, with one character for each byte. */
export function asByteString(text: string): string {
  return latin1Of(Buffer.from(text))
}

/** Refuses a command that Valkey would run. */
export function refuseCommand(command: string, reason: string): never {
  throw new ReplyError(
    `ERR ${command.replace('|', ' ').toUpperCase()} is not supported: ${reason}; see ${referencePage}`
  )
}

export function replyTooLarge(bytesMax: number): AnnealError {
  const message = `the command or its reply needs more than ${bytesMax} bytes: ask for less at a time, or raise limits.maxInFlightBytes`
  return new AnnealError('value_too_large', message, { applied: false })
}

/** The error of a command that has failed after some of its steps may have taken effect. */
export function partlyApplied(thrown: unknown): AnnealError {
  // The step's own message may say that nothing was changed, and advise a retry.
  const { code } = AnnealError.from(thrown)
  return new AnnealError(
    code,
    `the outcome is unknown: the command may have taken effect in part, and one step has failed (${code}); repeat it only if applying it twice does no harm`,
    { applied: 'unknown' }
  )
}

/**
 * Counts a failure, and returns its error reply. The codes are not TRYAGAIN or CLUSTERDOWN, because go-redis then sends
 * the whole pipeline again, including the commands that have succeeded.
 */
export function reportFailure(
  thrown: unknown,
  statistics: Pick<StatisticsApi, 'countProblem'>,
  log: Log
): Reply {
  if (thrown instanceof ReplyError) return error(thrown.message)
  const { code, status, details, message } = AnnealError.from(thrown)
  const text = asByteString(message)
  statistics.countProblem(code)
  if (code === 'internal') log.error({ protocol: 'redis', error: thrown }, 'a request failed')
  if (details['applied'] === 'unknown') return error(`UNKNOWN ${text}`)
  // Client libraries know Valkey's prefix for a full server.
  if (code === 'quota_exceeded') return error(`OOM ${text}`)
  if (code === 'unauthenticated') return error(`NOAUTH ${text}`)
  const isPassing = status > 500 || code === 'rate_limited' || code === 'conflict'
  return error(`${isPassing ? 'NOTAPPLIED' : 'ERR'} ${text}`)
}
