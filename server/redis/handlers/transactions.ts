/** MULTI, EXEC and WATCH. The commands of a transaction that use the same key run in one round of that key. */

import { assert } from '../../../core/assert.ts'
import { checkInput } from '../../../core/errors.ts'
import { readRevision } from '../commands/command-list.ts'
import { fail } from '../commands/key-command.ts'
import { needsSeveralKeys } from '../commands/refused.ts'
import type { KeyReplies, KeyWork } from '../connection/key-queues.ts'
import { bytesOfWords } from '../connection/request-parser.ts'
import { refuseCommand, replyTooLarge } from '../error-replies.ts'
import { type RedisLimits, redisKeysMax } from '../limits.ts'
import { EncodedReply, nullArray, ok, type Reply, ReplyError, status } from '../reply.ts'
import type { Session, Transaction } from '../session.ts'
import {
  type CheckedCommand,
  CommandCall,
  checkAccess,
  type Handler,
  type HandlerReply,
  handlersOf
} from './handler.ts'

type FindHandler = (words: readonly string[]) => Handler

/** A command of a transaction on one key, which waits for the key's round. */
interface HeldCommand {
  readonly work: KeyWork
  readonly outcome: PromiseWithResolvers<KeyReplies>
}

/** The commands of a transaction after their handlers have started. */
interface StartedCommands {
  /** One for each command of the transaction. They never reject. */
  readonly replies: readonly Promise<HandlerReply>[]
  /** What the handlers want to do to keys. It has not run yet. */
  readonly held: readonly HeldCommand[]
}

interface KeyInDatabase {
  readonly database: number
  readonly key: string
}

const define = handlersOf('transactions')
/** The memory that EXEC needs for each command, beside its words. */
const commandOverheadBytes = 256
/** EXEC runs the commands without a key in one tick, and some of them have long replies. */
const keylessCommandsMax = 100
const refusedAfterWatch =
  'after WATCH, a transaction may use only the watched key, because Anneal is atomic on one key'
const refusedBySetting =
  'this transaction uses several keys, so it would not be atomic, and redis.multiAcrossKeys is refuse'

/** `find` looks up the queued commands. It is a parameter because its table contains these handlers. */
export function transactionHandlers(find: FindHandler): Handler[] {
  return [
    define('multi', 1, ({ session }) => {
      refuseInTransaction(session, 'multi')
      session.transaction = { commands: [], bytes: 0, keys: 0, keyless: 0, isBroken: false }
      return ok
    }),
    define('exec', 1, (call) => execute(call, find), {
      note: 'The commands on each key are atomic together, but different keys succeed or fail separately. After WATCH, all commands must use the watched key.'
    }),
    define('discard', 1, ({ session }) => {
      if (session.transaction === null) fail('DISCARD without MULTI')
      session.endTransaction()
      return ok
    }),
    define('watch', -2, watch, {
      keys: [1, -1, 1],
      runsAlone: true,
      note: 'A connection can watch one key at a time. After a WATCH that has failed, the next EXEC fails too.'
    }),
    define('unwatch', 1, ({ session }) => {
      session.watched = null
      return ok
    })
  ]
}

function refuseInTransaction({ transaction }: Session, name: string): void {
  if (transaction === null) return
  transaction.isBroken = true
  fail(`Command '${name}' not allowed inside a transaction`)
}

/** Adds a command to the open transaction. Errors: ReplyError, after which EXEC fails. */
export function enqueue(
  transaction: Transaction,
  { handler, args, keyCount }: CheckedCommand,
  { commandBytesMax }: RedisLimits
): Reply {
  const { name, runsAlone, keys } = handler
  const words = [...name.split('|'), ...args]
  const bytes = transaction.bytes + bytesOfWords(words) + commandOverheadBytes
  try {
    if (runsAlone)
      refuseCommand(name, 'it cannot be part of a transaction, so send it outside MULTI')
    if (bytes > commandBytesMax) throw replyTooLarge(commandBytesMax)
    transaction.keys += keyCount
    if (transaction.keys > redisKeysMax)
      fail(`the commands of a transaction may name ${redisKeysMax} keys in all: split it`)
    if (keys === undefined) {
      transaction.keyless++
      if (transaction.keyless > keylessCommandsMax)
        refuseCommand(name, `a transaction may have ${keylessCommandsMax} commands without a key`)
    }
  } catch (thrown) {
    transaction.isBroken = true
    throw thrown
  }
  transaction.commands.push(words)
  transaction.bytes = bytes
  return status('QUEUED')
}

/** Remembers the revision of a key. A second WATCH of that key keeps the first revision. */
async function watch(
  { session, services }: CommandCall,
  [key = '', ...others]: readonly string[]
): Promise<Reply> {
  refuseInTransaction(session, 'watch')
  const { database, watched: earlier } = session
  // The session stays marked as failed if any of the following steps throws.
  session.watched = 'failed'
  if (others.some((other) => other !== key)) refuseCommand('watch', needsSeveralKeys)
  if (earlier === 'failed') fail('an earlier WATCH has failed: send UNWATCH first')
  if (earlier !== null) {
    if (!isSameKey(earlier, { database, key })) refuseCommand('watch', needsSeveralKeys)
    session.watched = earlier
    return ok
  }
  const { revision } = await session.admit('redisRead', (ticket) =>
    services.databases.run(session, database, key, readRevision, ticket)
  )
  session.watched = { database, key, revision }
  return ok
}

function isSameKey(a: KeyInDatabase, b: KeyInDatabase): boolean {
  return a.database === b.database && a.key === b.key
}

/** Runs EXEC. It replies with a null array if the watched key has changed. */
async function execute(call: CommandCall, find: FindHandler): Promise<HandlerReply> {
  const { session, pipeline, services } = call
  const { transaction, watched, database, protocol } = session
  if (transaction === null) fail('EXEC without MULTI')
  session.endTransaction()
  if (transaction.isBroken || watched === 'failed')
    throw new ReplyError('EXECABORT Transaction discarded because of previous errors.')
  pipeline.keep(transaction.bytes)
  const mayUseSeveralKeys =
    watched === null && services.environment.config.redis.multiAcrossKeys === 'allow'
  // SELECT and CLIENT SETNAME change the session before the keys are known, and are undone if the transaction does not run.
  // Later commands must not see the session in between.
  if (!mayUseSeveralKeys) await pipeline.alone()
  const labels = { ...session.labels }
  const { replies, held } = startCommands(call, transaction, find)
  const only = watched ?? held[0]?.work
  const usesOtherKey = only !== undefined && !held.every(({ work }) => isSameKey(only, work))
  let hasRun = watched === null && (mayUseSeveralKeys || !usesOtherKey)
  try {
    if (usesOtherKey && !mayUseSeveralKeys)
      refuseCommand('exec', watched === null ? refusedBySetting : refusedAfterWatch)
    if (usesOtherKey) services.node.noteTransactionAcrossKeys()
    if (watched === null) await runByKey(call, held)
    else hasRun = await runOnKey(call, watched, held, watched.revision)
  } finally {
    if (!hasRun) {
      session.database = database
      Object.assign(session.labels, labels)
    }
  }
  return hasRun ? EncodedReply.array(await Promise.all(replies), protocol) : nullArray
}

/** Starts the handlers of a transaction, and holds back what they want to do to keys. */
function startCommands(
  { session, services, pipeline }: CommandCall,
  { commands }: Transaction,
  find: FindHandler
): StartedCommands {
  const held: HeldCommand[] = []
  const holdingCall = new CommandCall(session, services, {
    run: (work) => {
      const outcome = Promise.withResolvers<KeyReplies>()
      held.push({ work, outcome })
      return outcome.promise
    },
    alone: () => pipeline.alone(),
    reserveKeys: (count) => pipeline.reserveKeys(count),
    keep: (bytes) => pipeline.keep(bytes)
  })
  const replies = commands.map(async (words) => {
    try {
      const handler = find(words)
      // A SELECT in the transaction may have changed the database since the command was queued.
      checkAccess(session, handler)
      return await handler.run(holdingCall, words.slice(handler.name.split('|').length))
    } catch (thrown) {
      return services.reportFailure(thrown)
    }
  })
  return { replies, held }
}

/**
 * Runs the held commands in one round for each key. If the transaction has only one key, a failure of its round fails
 * EXEC. Otherwise the failure becomes the reply of each command on that key.
 */
async function runByKey(call: CommandCall, held: readonly HeldCommand[]): Promise<void> {
  const byKey = Map.groupBy(held, ({ work }) => `${work.database} ${work.key}`)
  const run = async (commands: readonly HeldCommand[]) => {
    const [first] = commands
    assert(first !== undefined, 'a group has a command')
    try {
      await runOnKey(call, first.work, commands)
    } catch (thrown) {
      if (byKey.size === 1) throw thrown
      for (const { outcome } of commands) outcome.reject(thrown)
    }
  }
  await Promise.all(byKey.values().map(run))
}

/** Runs held commands in one round of their key. Resolves with false if the key no longer has the watched revision. */
async function runOnKey(
  { pipeline }: CommandCall,
  { database, key }: KeyInDatabase,
  held: readonly HeldCommand[],
  watchedRevision?: bigint
): Promise<boolean> {
  const replies = await pipeline.run({
    database,
    key,
    commands: held.flatMap(({ work }) => work.commands),
    isReadOnly: held.every(({ work }) => work.isReadOnly),
    transaction: { watchedRevision }
  })
  if (replies === null) return false
  for (const [i, reply] of replies.entries()) {
    const command = held[i]
    // The replies may come from another node, so this is an error and not an assertion.
    checkInput(command !== undefined, 'a transaction has got more replies than it has commands')
    command.outcome.resolve([reply])
  }
  return true
}
