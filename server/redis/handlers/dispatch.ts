import { noBytes, totalLength } from '../../../core/bytes.ts'
import { messageOf } from '../../../core/errors.ts'
import { noBucket } from '../../gateway/admission-ticket.ts'
import { costOfBytes } from '../../gateway/token-rates.ts'
import { fail } from '../commands/key-command.ts'
import type { ParsedCommand } from '../connection/request-parser.ts'
import { type RedisLimits, redisKeysMax, redisWordsMax } from '../limits.ts'
import { EncodedReply, ReplyError } from '../reply.ts'
import type { Session } from '../session.ts'
import {
  type CheckedCommand,
  type CommandCall,
  checkAccess,
  checkKey,
  type Handler,
  type HandlerReply,
  type Preparation
} from './handler.ts'
import { findHandler, handlers } from './table.ts'
import { enqueue } from './transactions.ts'

/** An empty line gets no reply. */
const noReply = new EncodedReply(noBytes)
const neverQueued = new Set(['multi', 'exec', 'discard', 'watch', 'quit', 'reset'])
/**
 * The commands that set the state of the connection. They count against the token's rate, but are never refused for it:
 * after a refused MULTI or SELECT, the rest of a pipeline would run outside its transaction or database.
 */
const setsConnection = /^(select|multi|discard|unwatch|p?(un)?subscribe|client\|set\w+)$/
const whileSubscribed = /^(p?(un)?subscribe|ping|quit|reset)$/

/** Checks a command, and runs it or adds it to the open transaction. Errors: ReplyError, AnnealError. */
export function dispatch(
  call: CommandCall,
  words: ParsedCommand
): HandlerReply | Promise<HandlerReply> {
  const { session, services, pipeline } = call
  if (words !== 'tooLarge' && words.length === 0) return noReply
  services.counters.commands++
  const command = check(call, words)
  const { handler, args } = command
  const queuedIn = neverQueued.has(handler.name) ? null : session.transaction
  const run = () =>
    queuedIn === null ? handler.run(call, args) : enqueue(queuedIn, command, services.limits)
  const ownPreparation = handler.preparation?.(call, args) ?? null
  // A queued command counts at EXEC, which may never come. Its preparation runs now.
  if (queuedIn !== null && ownPreparation !== null) chargePreparation(session, handler.name)
  const preparation = ownPreparation ?? reserveKeys(call, command)
  const runsAlone = queuedIn === null && handler.runsAlone === true
  if (preparation === null && !runsAlone) return run()
  return pipeline
    .alone()
    .then(preparation)
    .then(run, (thrown: unknown) => {
      if (queuedIn !== null) queuedIn.isBroken = true
      if (handler.name === 'exec') session.endTransaction()
      throw thrown
    })
}

/** Reserves the keys that a command is about to start work on. Returns the wait for room, or null if there is room. */
function reserveKeys(
  { session, pipeline }: CommandCall,
  command: CheckedCommand
): Preparation | null {
  const count = startedKeyCount(session, command)
  return count === 0 ? null : pipeline.reserveKeys(count)
}

/** The keys of a queued command start with EXEC. A command that runs alone needs no reservation. */
function startedKeyCount({ transaction }: Session, { handler, keyCount }: CheckedCommand): number {
  if (handler.name === 'exec') return transaction?.keys ?? 0
  const isQueued = transaction !== null && !neverQueued.has(handler.name)
  return isQueued || handler.runsAlone ? 0 : keyCount
}

/** Finds the handler, and checks the access, the limits and the rate. Errors: ReplyError, `rate_limited`. */
function check({ session, services }: CommandCall, words: ParsedCommand): CheckedCommand {
  const { limits } = services
  try {
    if (words === 'tooLarge')
      fail(
        `the command is too large: a value may have ${limits.valueBytesMax} bytes (limits.maxValueBytes), and a command ${limits.commandBytesMax} (limits.maxInFlightBytes) in at most ${redisWordsMax} words; split it`
      )
    const handler = findFor(session, words)
    const { name, keys } = handler
    session.command = name
    checkAccess(session, handler)
    const keyCount = keys ? checkKeys(limits, keys, words) : 0
    charge(session, handler, keyCount)
    session.addCost(costOfBytes(totalLength(words)))
    if (session.protocol === 2 && session.subscriptionCount > 0 && !whileSubscribed.test(name))
      fail(
        `Can't execute '${name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context`
      )
    return { handler, args: words.slice(name.includes('|') ? 2 : 1), keyCount }
  } catch (thrown) {
    refuse(session, words === 'tooLarge' ? [] : words, thrown)
  }
}

/** Counts a command against the rate of the access token. Errors: `rate_limited`. */
function charge(session: Session, { name, role, keys }: Handler, keyCount: number): void {
  const { transaction } = session
  if (role === 'none' || setsConnection.test(name)) session.addCost(1)
  else if (transaction === null) {
    if (keys) session.charge(Math.max(1, keyCount))
    else session.chargeWithoutDatabase()
  } else if (name === 'exec') {
    // Like a batch, a transaction is admitted as a whole. Otherwise one that is larger than the rate could never run.
    session.charge(transaction.keys + transaction.keyless)
  }
}

/** Errors: `rate_limited`. */
function chargePreparation(session: Session, name: string): void {
  try {
    session.chargeWithoutDatabase()
  } catch (thrown) {
    refuse(session, [name], thrown)
  }
}

/** Throws the error of a command that has failed a check, and makes sure that the transaction around it does not run. */
function refuse(session: Session, words: readonly string[], thrown: unknown): never {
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
  limits: RedisLimits,
  [first, last, step]: NonNullable<Handler['keys']>,
  words: readonly string[]
): number {
  if (step === 0) return 1
  const end = last < 0 ? words.length : last + 1
  const count = Math.ceil((end - first) / step)
  if (count > redisKeysMax)
    fail(`the command names ${count} keys, and the limit is ${redisKeysMax}: split it`)
  for (let i = first; i < end; i += step) checkKey(limits, words[i] ?? '')
  return count
}
