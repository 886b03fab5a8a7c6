import { noBytes } from '../../../core/bytes.ts'
import { messageOf } from '../../../core/errors.ts'
import { redisKeysMax, redisWordsMax } from '../../../core/limits.ts'
import { noBucket } from '../../gateway/admission-ticket.ts'
import { fail } from '../commands/key-command.ts'
import type { ParsedCommand } from '../connection/request-parser.ts'
import { ReplyError } from '../reply.ts'
import type { Session } from '../session.ts'
import {
  type CommandCall,
  checkAccess,
  checkKey,
  type Handler,
  type HandlerReply
} from './handler.ts'
import { findHandler, handlers } from './table.ts'
import { enqueue } from './transactions.ts'

const neverQueued = new Set(['multi', 'exec', 'discard', 'watch', 'quit', 'reset'])
/**
 * These count against the token's rate, like the commands with keys. The commands that set the state of the connection
 * must not: after a refused MULTI or SELECT, the rest of a pipeline would run outside its transaction or database.
 */
const scanningCommands = new Set([
  'scan',
  'keys',
  'randomkey',
  'dbsize',
  'info',
  'flushdb',
  'flushall',
  'script|load'
])
const whileSubscribed = /^(p?(un)?subscribe|ping|quit|reset)$/

/** Checks a command, and runs it or adds it to the open transaction. Errors: ReplyError, AnnealError. */
export function dispatch(
  call: CommandCall,
  words: ParsedCommand
): HandlerReply | Promise<HandlerReply> {
  const { session } = call
  if (words.length === 0) return noBytes
  session.server.counters.commands++
  const { handler, args, keyCount } = check(session, words)
  const { transaction } = session
  const isQueued = transaction !== null && !neverQueued.has(handler.name)
  const run = () =>
    isQueued ? enqueue(session, transaction, handler, args, keyCount) : handler.run(call, args)
  const isExec = handler.name === 'exec'
  const startedKeys = isExec ? transaction?.keys : !isQueued && !handler.runsAlone && keyCount
  const preparation =
    handler.preparation?.(session, args) ??
    (startedKeys ? call.pipeline.reserveKeys(startedKeys) : null)
  if (!preparation && (isQueued || !handler.runsAlone)) return run()
  return call.pipeline
    .alone()
    .then(preparation)
    .then(run, (thrown: unknown) => {
      if (isQueued) transaction.isBroken = true
      if (isExec) session.endTransaction()
      throw thrown
    })
}

function check(session: Session, words: ParsedCommand) {
  try {
    if (words === 'tooLarge') {
      const { node, limits } = session.server
      fail(
        `the command is too large: a value may have ${node.config.limits.maxValueBytes} bytes (limits.maxValueBytes), and a command ${limits.commandBytesMax} (limits.maxInFlightBytes) in at most ${redisWordsMax} words; split it`
      )
    }
    const handler = findFor(session, words)
    const { name, keys } = handler
    session.command = name
    checkAccess(session, handler)
    const keyCount = keys ? checkKeys(session, keys, words) : 0
    const { transaction } = session
    if (transaction === null) {
      if (keys || scanningCommands.has(name)) session.charge(Math.max(1, keyCount))
    } else if (name === 'exec') {
      // Like a batch, a transaction is admitted as a whole. Otherwise one that is larger than the rate could never run.
      session.charge(transaction.keys + transaction.keyless)
    }
    if (session.protocol === 2 && session.subscriptionCount > 0 && !whileSubscribed.test(name))
      fail(
        `Can't execute '${name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context`
      )
    return { handler, args: words.slice(name.includes('|') ? 2 : 1), keyCount }
  } catch (thrown) {
    const name = words[0]?.toLowerCase()
    if (session.transaction !== null) session.transaction.isBroken = true
    else if (name === 'watch' && words.length > 1 && session.hasAuthenticated)
      session.watched = 'failed'
    if (name !== 'exec') throw thrown
    session.endTransaction()
    throw new ReplyError(
      `EXECABORT Transaction discarded because of: ${messageOf(thrown).replace(/^ERR /, '')}`
    )
  }
}

/** Like `findHandler`, but a client that has not authenticated learns only that it must. */
function findFor(session: Session, words: readonly string[]): Handler {
  try {
    return findHandler(words)
  } catch (thrown) {
    const isOpen = handlers.get(words[0]?.toLowerCase() ?? '')?.role === 'none'
    if (!isOpen) session.authorize('read', noBucket)
    throw thrown
  }
}

/** Returns the number of keys. A script has no fixed positions for them, and counts as one. Errors: ReplyError. */
function checkKeys(
  session: Session,
  [first, last, step]: NonNullable<Handler['keys']>,
  words: readonly string[]
): number {
  if (step === 0) return 1
  const end = last < 0 ? words.length : last + 1
  const count = Math.ceil((end - first) / step)
  if (count > redisKeysMax)
    fail(`the command names ${count} keys, and the limit is ${redisKeysMax}: split it`)
  for (let i = first; i < end; i += step) checkKey(session, words[i] ?? '')
  return count
}
