/**
 * Counts the commands that a node refuses, because cache libraries hide their errors. The reason comes from the error reply,
 * which is all that the proposer of a key or a script returns.
 */

import type { Log } from '../../core/ports.ts'
import { type RefusalReason, redisRefusals } from '../../core/redis-refusals.ts'
import type { NodeFactsApi } from '../api/redis-api.ts'
import { needsSeveralKeys } from './commands/refused.ts'
import { knownNameOf } from './handlers/table.ts'
import { EncodedReply } from './reply.ts'
import type { AnsweredCommand } from './services.ts'

/** A longer error only continues with advice, or with the text of a client. */
const examinedBytesMax = 400
const stopped = 'the script was stopped and has changed nothing, because '
const unsupported = `(${stopped})?[A-Z_ -]+ is not supported: `

/**
 * The first match counts. An unknown subcommand is no refusal, because clients probe for those of newer servers whenever they
 * connect. Errors such as WRONGTYPE are none either, because Valkey gives them too.
 */
const patterns: readonly (readonly [RefusalReason, string])[] = [
  ['not_atomic', `${unsupported}.*redis\\.multiAcrossKeys`],
  ['several_keys', `${unsupported}(${RegExp.escape(needsSeveralKeys)}|.*be atomic|.*only one key)`],
  ['several_keys', `${stopped}its \\w+ names a key other than`],
  ['fixed_limit', `${unsupported}(a transaction may have|it accepts at most)`],
  ['unsupported', `${unsupported}|[Uu]nknown command`],
  ['quota', 'OOM |UNKNOWN .*\\(quota_exceeded\\)'],
  ['rate_limit', '(NOTAPPLIED )?the token .* is over its rate limit'],
  ['forbidden', 'NOPERM '],
  ['key_too_large', "[^']*limits\\.maxKeyBytes"],
  ['value_too_large', "[^']*limits\\.maxValueBytes"],
  ['command_too_large', "[^']*limits\\.maxInFlightBytes"],
  ['fixed_limit', `${stopped}|[^']*: (split it|spread it|ask for|shorten it|use a shorter)`]
]
const matchers = patterns.map(([reason, text]) => ({ reason, pattern: new RegExp(`^(${text})`) }))

/** Counts a reply if it is a refusal, and logs the first of each reason. */
export function noteRefusal(
  { client, words, reply }: AnsweredCommand,
  node: Pick<NodeFactsApi, 'countRefusal'>,
  log: Log
): void {
  const text = errorTextOf(reply)?.replace(/^(ERR|EXECABORT [^:]*:) /, '')
  const reason = text && matchers.find(({ pattern }) => pattern.test(text))?.reason
  if (!reason || node.countRefusal(reason) > 1) return
  // The error itself is not logged, because it may quote a key or a value.
  const { cause, advice } = redisRefusals[reason]
  log.warn(
    { reason, command: knownNameOf(words) ?? 'unknown', client, advice },
    `refused a Redis command ${cause}; anneal_redis_refused_commands_total counts further ones`
  )
}

function errorTextOf(reply: AnsweredCommand['reply']): string | null {
  if (reply instanceof EncodedReply)
    return reply.isError ? reply.bytes.toString('latin1', 1, examinedBytesMax) : null
  const isError =
    typeof reply === 'object' && reply !== null && 'text' in reply && reply.kind === 'error'
  return isError ? reply.text.slice(0, examinedBytesMax) : null
}
