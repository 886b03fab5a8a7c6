/** MULTI, EXEC and WATCH. A transaction on one key runs in one round of that key, and one on several keys in the atomic layer. */

import { checkInput } from '../../../core/errors.ts'
import { atomicKeysMax } from '../../../core/limits.ts'
import { readRevision } from '../commands/command-list.ts'
import { isDelete } from '../commands/computations.ts'
import { fail } from '../commands/key-command.ts'
import type { KeyReplies, KeyWork } from '../connection/key-queues.ts'
import { bytesOfWords } from '../connection/request-parser.ts'
import { refuseCommand, replyTooLarge } from '../error-replies.ts'
import { type RedisLimits, redisKeysMax } from '../limits.ts'
import { EncodedReply, nullArray, ok, type Reply, ReplyError, status } from '../reply.ts'
import type { Session, Transaction, WatchedKey } from '../session.ts'
import {
  type CheckedCommand,
  CommandCall,
  checkAccess,
  type Handler,
  type HandlerReply,
  handlersOf
} from './handler.ts'

type FindHandler = (words: readonly string[]) => Handler

/** A command of a transaction on one key, which waits for the others. */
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

/** A key of a transaction, with its commands in their order. */
interface HeldKey extends KeyInDatabase {
  readonly watchedRevision: bigint | undefined
  readonly held: HeldCommand[]
}

const define = handlersOf('transactions')
/** The memory that EXEC needs for each command, beside its words. */
const commandOverheadBytes = 256
/** EXEC runs the commands without a key in one tick, and some of them have long replies. */
const keylessCommandsMax = 100
const watchesOneKey = 'a connection can watch only one key at a time'

/** `find` looks up the queued commands. It is a parameter because its table contains these handlers. */
export function transactionHandlers(find: FindHandler): Handler[] {
  return [
    define('multi', 1, ({ session }) => {
      refuseInTransaction(session, 'multi')
      session.transaction = { commands: [], bytes: 0, keys: 0, keyless: 0, isBroken: false }
      return ok
    }),
    define('exec', 1, (call) => execute(call, find), {
      note: `A transaction with more than ${atomicKeysMax} keys, or with keys of several databases, [is refused](#atomicity) by default, and always after WATCH. One that only deletes more than ${atomicKeysMax} keys treats each on its own.`
    }),
    define('discard', 1, ({ session }) => {
      if (session.transaction === null) fail('DISCARD without MULTI')
      session.endTransaction()
      return ok
    }),
    define('watch', -2, watch, {
      keys: [1, -1, 1],
      runsAlone: true,
      note: 'A connection can watch one key at a time. After a WATCH that has failed, the next EXEC fails too. It also fails after a flush of the database. The watched key counts among the keys of the transaction.'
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
  if (others.some((other) => other !== key)) refuseCommand('watch', watchesOneKey)
  if (earlier === 'failed') fail('an earlier WATCH has failed: send UNWATCH first')
  if (earlier !== null) {
    if (!isSameKey(earlier, { database, key })) refuseCommand('watch', watchesOneKey)
    session.watched = earlier
    return ok
  }
  const { databases } = services
  const before = databases.generationOf(database)
  const { revision } = await session.admit('redisRead', (ticket) =>
    databases.run(session, database, key, readRevision, ticket)
  )
  // The read may have created the database.
  const generation = before ?? databases.generationOf(database)
  session.watched = { database, key, revision, generation }
  return ok
}

function isSameKey(a: KeyInDatabase, b: KeyInDatabase): boolean {
  return a.database === b.database && a.key === b.key
}

/** Runs EXEC. It replies with a null array if the watched key has changed. */
async function execute(call: CommandCall, find: FindHandler): Promise<HandlerReply> {
  const { session, services, pipeline } = call
  const { transaction, watched, database, protocol } = session
  if (transaction === null) fail('EXEC without MULTI')
  session.endTransaction()
  if (transaction.isBroken || watched === 'failed')
    throw new ReplyError('EXECABORT Transaction discarded because of previous errors.')
  pipeline.keep(transaction.bytes)
  // SELECT and CLIENT SETNAME change the session before the keys are known, and are undone if the watched key has changed.
  // Later commands must not see the session in between.
  if (watched !== null) await pipeline.alone()
  const labels = { ...session.labels }
  const { replies, held } = startCommands(call, transaction, find)
  const keys = byKey(held, watched)
  const obstacle = obstacleToAtomicity(keys)
  let hasRun = false
  try {
    if (obstacle !== null && watched !== null)
      refuseCommand('exec', `${obstacle}, so it would not be atomic: split it`)
    if (obstacle !== null && !isLargeDelete(keys)) admitBatch(call, 'exec', obstacle)
    hasRun = watched === null
    if (obstacle !== null) await runAsBatch(call, keys)
    else hasRun = await runAtomically(call, keys, watched?.generation)
  } finally {
    if (!hasRun) {
      session.database = database
      Object.assign(session.labels, labels)
    }
  }
  if (!hasRun) return nullArray
  const results = await Promise.all(replies)
  for (const [i, reply] of results.entries())
    services.noteRefusal({ client: session.address, words: transaction.commands[i] ?? [], reply })
  return EncodedReply.array(results, protocol)
}

/** Starts the handlers of a transaction, and holds back what they want to do to keys. */
function startCommands(
  { session, services, pipeline }: CommandCall,
  { commands }: Transaction,
  find: FindHandler
): StartedCommands {
  const held: HeldCommand[] = []
  const holdingCall = new CommandCall(session, services, {
    isTransaction: true,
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

/** Groups the held commands by their keys. A watched key is the first, even if no command uses it. */
function byKey(held: readonly HeldCommand[], watched: WatchedKey | null): HeldKey[] {
  const keys = new Map<string, HeldKey>()
  const heldKey = (database: number, key: string, watchedRevision?: bigint) =>
    keys.getOrInsertComputed(`${database} ${key}`, () => ({
      database,
      key,
      watchedRevision,
      held: []
    }))
  if (watched !== null) heldKey(watched.database, watched.key, watched.revision)
  for (const command of held) {
    const { database, parts } = command.work
    for (const { key } of parts) heldKey(database, key).held.push(command)
  }
  return [...keys.values()]
}

/** Says why a transaction cannot run at one instant. Returns null if it can. */
function obstacleToAtomicity(keys: readonly HeldKey[]): string | null {
  if (keys.length > atomicKeysMax) return `the transaction has more than ${atomicKeysMax} keys`
  const isOneDatabase = keys.every(({ database }) => database === keys[0]?.database)
  return isOneDatabase ? null : 'the transaction has keys of several databases'
}

/** Such a transaction goes key by key, as a DEL of the same keys does. A cache whose invalidation was refused would serve old values. */
function isLargeDelete(keys: readonly HeldKey[]): boolean {
  const onlyDeletes = ({ work }: HeldCommand) =>
    work.parts.every(({ commands }) => commands.every(isDelete))
  return keys.length > atomicKeysMax && keys.every(({ held }) => held.every(onlyDeletes))
}

/** Counts a command that cannot be atomic, if the settings let it run as a batch. Errors: ReplyError. */
export function admitBatch({ services }: CommandCall, name: string, obstacle: string): void {
  if (services.environment.config.redis.multiAcrossKeys === 'refuse')
    refuseCommand(
      name,
      `${obstacle}, so it would not be atomic, and nothing was changed. Split it, or set redis.multiAcrossKeys to allow if your library only means a batch`
    )
  services.node.noteTransactionAcrossKeys()
}

/** Runs the commands of each key by themselves. The failure of a key becomes the reply of each command on it. */
async function runAsBatch(call: CommandCall, keys: readonly HeldKey[]): Promise<void> {
  const run = (key: HeldKey) =>
    runAtomically(call, [key]).catch((thrown) => {
      for (const { outcome } of key.held) outcome.reject(thrown)
    })
  await Promise.all(keys.map(run))
}

/** Runs the commands on keys of one database at one instant. Resolves with false if a key no longer has its watched revision. */
async function runAtomically(
  { pipeline }: CommandCall,
  keys: readonly HeldKey[],
  generation?: number
): Promise<boolean> {
  const [first] = keys
  if (first === undefined) return true
  const held = keys.flatMap((key) => key.held)
  const replies = await pipeline.run({
    kind: 'transaction',
    database: first.database,
    generation,
    parts: keys.map(({ key, watchedRevision, held }) => ({
      key,
      watchedRevision,
      commands: held.flatMap(({ work }) => work.parts.flatMap(({ commands }) => commands))
    })),
    isReadOnly: held.every(({ work }) => work.isReadOnly)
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
