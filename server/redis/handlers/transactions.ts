import { redisKeysMax } from '../../../core/limits.ts'
import { listCommand } from '../commands/command-list.ts'
import { fail } from '../commands/key-command.ts'
import { needsSeveralKeys } from '../commands/refused.ts'
import type { KeyWork } from '../connection/key-queues.ts'
import { bytesOfWords } from '../connection/request-parser.ts'
import { errorReplyOf, refuseCommand, replyTooLarge } from '../error-replies.ts'
import { nullArray, ok, type Reply, ReplyError, status } from '../reply.ts'
import type { Session, Transaction, WatchedKey } from '../session.ts'
import {
  CommandCall,
  checkAccess,
  encodeArray,
  type Handler,
  type HandlerReply,
  handlersOf
} from './handler.ts'

type FindHandler = (words: readonly string[]) => Handler

/** A command of a transaction on one key, which waits for the key's round. */
interface HeldCommand extends PromiseWithResolvers<Buffer[]> {
  readonly work: KeyWork
}

const define = handlersOf('transactions')
/** What EXEC needs for each command beside its words. */
const commandOverheadBytes = 256
/** EXEC runs the commands without a key in one tick, and some of them have long replies. */
const keylessCommandsMax = 100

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
  session: Session,
  transaction: Transaction,
  { name, runsAlone, keys }: Handler,
  args: readonly string[],
  keyCount: number
): Reply {
  const words = [...name.split('|'), ...args]
  const bytes = transaction.bytes + bytesOfWords(words) + commandOverheadBytes
  const { commandBytesMax } = session.server.limits
  try {
    if (runsAlone)
      refuseCommand(name, 'it cannot be part of a transaction, so send it outside MULTI')
    if (bytes > commandBytesMax) throw replyTooLarge(commandBytesMax)
    transaction.keys += keyCount
    if (transaction.keys > redisKeysMax)
      fail(`the commands of a transaction may name ${redisKeysMax} keys in all: split it`)
    if (!keys && ++transaction.keyless > keylessCommandsMax)
      refuseCommand(name, `a transaction may have ${keylessCommandsMax} commands without a key`)
  } catch (thrown) {
    transaction.isBroken = true
    throw thrown
  }
  transaction.commands.push(words)
  transaction.bytes = bytes
  return status('QUEUED')
}

async function watch(
  { session }: CommandCall,
  [key = '', ...others]: readonly string[]
): Promise<Reply> {
  refuseInTransaction(session, 'watch')
  const { database, watched, server } = session
  const earlier = watched === 'failed' ? null : watched
  session.watched = 'failed'
  if (
    others.some((other) => other !== key) ||
    (earlier !== null && !isSameKey(earlier, { database, key }))
  )
    refuseCommand('watch', needsSeveralKeys)
  if (watched === 'failed') fail('an earlier WATCH has failed: send UNWATCH first')
  const read = listCommand([], { protocol: 2, valueBytesMax: 0, isTransaction: false })
  const { revision } =
    earlier ??
    (await session.admit('redisRead', (ticket) =>
      server.databases.run(session, database, key, read, ticket)
    ))
  session.watched = { database, key, revision }
  return ok
}

function isSameKey(a: WatchedKey, b: Omit<WatchedKey, 'revision'>): boolean {
  return a.database === b.database && a.key === b.key
}

async function execute(call: CommandCall, find: FindHandler): Promise<HandlerReply> {
  const { session } = call
  const { transaction, watched, database, protocol } = session
  if (transaction === null) fail('EXEC without MULTI')
  session.endTransaction()
  if (transaction.isBroken || watched === 'failed')
    throw new ReplyError('EXECABORT Transaction discarded because of previous errors.')
  call.pipeline.keep(transaction.bytes)
  // The handlers run before the watched key is compared, and later commands must not see what is then undone.
  if (watched !== null) await call.pipeline.alone()
  const labels = { ...session.labels }
  // The handlers start now, but what they want to do to keys is held back.
  const steps: HeldCommand[] = []
  const run = (work: KeyWork) => {
    const step = { work, ...Promise.withResolvers<Buffer[]>() }
    steps.push(step)
    return step.promise
  }
  const inner = new CommandCall(session, { ...call.pipeline, run })
  const answers = transaction.commands.map(async (words) => {
    try {
      const handler = find(words)
      // A SELECT in the transaction may have changed the database since the command was queued.
      checkAccess(session, handler)
      return await handler.run(inner, words.slice(handler.name.split('|').length))
    } catch (thrown) {
      return errorReplyOf(session, thrown)
    }
  })
  let hasRun = watched === null
  try {
    if (watched === null) await runByKey(call, steps)
    else if (steps.every(({ work }) => isSameKey(watched, work)))
      hasRun = await runOnKey(call, watched, steps)
    else
      refuseCommand(
        'exec',
        'after WATCH, a transaction may use only the watched key, because Anneal is atomic on one key'
      )
  } finally {
    if (!hasRun) {
      session.database = database
      Object.assign(session.labels, labels)
    }
  }
  return hasRun ? encodeArray(await Promise.all(answers), protocol) : nullArray
}

/** If the transaction has one key, a failure fails EXEC. Otherwise it becomes the reply of each command on the key that has failed. */
async function runByKey(call: CommandCall, all: readonly HeldCommand[]): Promise<void> {
  const byKey = Map.groupBy(all, ({ work }) => `${work.database} ${work.key}`)
  const run = async (steps: readonly HeldCommand[]) => {
    try {
      if (steps[0]) await runOnKey(call, steps[0].work, steps)
    } catch (thrown) {
      if (byKey.size === 1) throw thrown
      for (const { reject } of steps) reject(thrown)
    }
  }
  await Promise.all(byKey.values().map(run))
}

/** Resolves with false if the watched key has changed. */
async function runOnKey(
  call: CommandCall,
  target: WatchedKey | KeyWork,
  steps: readonly HeldCommand[]
): Promise<boolean> {
  const replies = await call.pipeline.run({
    database: target.database,
    key: target.key,
    commands: steps.flatMap(({ work }) => work.commands),
    isReadOnly: steps.every(({ work }) => work.isReadOnly),
    transaction: { watchedRevision: 'revision' in target ? target.revision : undefined }
  })
  for (const [i, reply] of replies?.entries() ?? []) steps[i]?.resolve([reply])
  return replies !== null
}
