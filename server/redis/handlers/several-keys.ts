/** The commands that may name several keys. They are atomic for each key, and not across keys. */

import { AnnealError } from '../../../core/errors.ts'
import { sumOf } from '../../../core/lists.ts'
import { decodeObject } from '../../../storage/versions/object-codec.ts'
import { checkApplied, deleteCommand, isApplied, putCommand } from '../../data/key-changes.ts'
import { quotaExceeded } from '../../data/quotas.ts'
import { type Command, type CommandReply, readVersion } from '../../paxos/command.ts'
import { transferMs } from '../../process/request-memory.ts'
import type { RequestRecord } from '../../process/request-record.ts'
import { fail, failArity, inPairs } from '../commands/key-command.ts'
import { needsSeveralKeys } from '../commands/refused.ts'
import { partlyApplied, refuseCommand } from '../error-replies.ts'
import { EncodedReply, ok, ReplyError } from '../reply.ts'
import { type CommandCall, type Handler, type HandlerReply, handlersOf } from './handler.ts'

const note = 'It is atomic for each key, and not across keys.'
const renameAttemptsMax = 3
const onKeys = handlersOf('keys', { keys: [1, -1, 1], note })
const onStrings = handlersOf('strings', { keys: [1, -1, 2], role: 'write', note })

export const severalKeysHandlers: readonly Handler[] = [
  counting('del', 'write'),
  counting('unlink', 'write'),
  counting('exists', 'read'),
  counting('touch', 'read'),
  onStrings(
    'mget',
    -2,
    async (call, keys) => {
      const replies = await allReplies(
        keys.map((key) => call.onKey(key, ['get', key])),
        'read'
      )
      const values = replies.map((reply) => (reply.isError ? null : reply))
      return EncodedReply.array(values, call.session.protocol)
    },
    { keys: [1, -1, 1], role: 'read' }
  ),
  onStrings('mset', -3, async (call, args) => {
    const running = valuesOf(call, 'mset', args).map(([key, value]) =>
      call.onKey(key, ['set', key, value])
    )
    const replies = await allReplies(running, 'write')
    const refusal = replies.find(({ isError }) => isError)
    if (refusal === undefined || replies.every(({ isError }) => isError)) return refusal ?? ok
    throw partlyApplied(new AnnealError('quota_exceeded', 'only some keys were refused'))
  }),
  onStrings(
    'msetnx',
    -3,
    async (call, args) => {
      const [pair, ...others] = valuesOf(call, 'msetnx', args)
      if (pair === undefined || others.length > 0) refuseCommand('msetnx', needsSeveralKeys)
      return call.onKey(pair[0], ['setnx', ...pair])
    },
    { note: 'It takes one key.' }
  ),
  onKeys('rename', 3, rename, {
    keys: [1, 2, 1],
    role: 'write',
    runsAlone: true,
    note: 'It takes [several steps](#atomicity), and fails if other clients keep changing its keys.'
  })
]

/** Waits for all keys, also after a failure, so that the error can say whether any key may have changed. */
async function allReplies(
  running: readonly Promise<EncodedReply>[],
  role: 'read' | 'write'
): Promise<EncodedReply[]> {
  const results = await Promise.allSettled(running)
  const failures = results.flatMap((one) =>
    one.status === 'rejected' ? [AnnealError.from(one.reason)] : []
  )
  if (failures.length === 0) return Promise.all(running)
  const isUntouched =
    failures.length === results.length &&
    failures.every(({ details }) => details['applied'] === false)
  throw role === 'read' || isUntouched || results.length === 1
    ? failures[0]
    : partlyApplied(failures[0])
}

function counting(name: string, role: 'read' | 'write'): Handler {
  const run: Handler['run'] = async (call, keys) => {
    const byKey = [...Map.groupBy(keys, (key) => key)]
    const replies = await allReplies(
      byKey.map(([key, same]) => call.onKey(key, [name, ...same])),
      role
    )
    return replies.find(({ isError }) => isError) ?? sumOf(replies, (reply) => Number(reply.line))
  }
  return onKeys(name, -2, run, { role })
}

/** Returns the last value of each key. */
function valuesOf(
  { services }: CommandCall,
  name: string,
  args: readonly string[]
): [string, string][] {
  if (args.length % 2 === 1) failArity(name)
  const { valueBytesMax } = services.limits
  const values = new Map(inPairs(args))
  if (values.values().some(({ length }) => length > valueBytesMax))
    fail(`a value has more than ${valueBytesMax} bytes: split it, or raise limits.maxValueBytes`)
  return [...values]
}

function rename(call: CommandCall, [from = '', to = '']: readonly string[]): Promise<HandlerReply> {
  if (from === to) return call.onKey(from, ['rename', from, to])
  // Batches take turns, which bounds the values that renames hold.
  return call.session.admit('batch', async (ticket) => {
    for (let attempt = 0; attempt < renameAttemptsMax; attempt++) {
      await ticket.stillWanted()
      if (await tryRename(call, from, to, ticket)) return ok
    }
    throw new ReplyError(
      'NOTAPPLIED other clients keep changing the keys of this RENAME: send it again, or take the value in one step with GETDEL or a script'
    )
  })
}

/**
 * Copies the value, and then deletes the old key if that is unchanged. The opposite order would lose the value in a crash.
 * Resolves with false if another client has changed a key. The new key then has its former value again.
 */
async function tryRename(
  { session, services }: CommandCall,
  from: string,
  to: string,
  { deadline, trace, hasLeft }: RequestRecord
): Promise<boolean> {
  // Each command has a timeout of its own, because a rename that stopped between two of them would leave both keys.
  const run = (key: string, command: Command, client: Pick<RequestRecord, 'hasLeft'> = {}) => {
    const own = deadline.restarted().allowing(transferMs(command.argument.length))
    return services.databases.run(session, session.database, key, command, {
      deadline: own,
      trace,
      hasLeft: client.hasLeft
    })
  }
  // The new key is read first. Otherwise a rival could finish the same rename in between, and this one would overwrite later changes.
  const target = stateOf(await run(to, readVersion))
  const source = stateOf(await run(from, readVersion))
  if (source.value === null) fail('no such key')
  // The copy stays if the rename is interrupted.
  const quota = services.databases.noteWrite(session.database)
  if (quota !== null) throw quotaExceeded('this database', quota)
  // Only the copy depends on the client. Once it is written, the rename must finish.
  const copy = await run(to, putCommand(source.value, 0, target.unchanged), { hasLeft })
  if (!isApplied(copy.result)) return false
  try {
    if (isApplied((await run(from, deleteCommand(source.unchanged))).result)) return true
    const isCopy = { ifMatch: String(copy.revision) }
    const undo = target.value ? putCommand(target.value, 0, isCopy) : deleteCommand(isCopy)
    checkApplied(await run(to, undo))
    return false
  } catch (thrown) {
    throw partlyApplied(thrown)
  }
}

/** Returns the value that `readVersion` has found, and the condition that the key still has it. */
function stateOf({ result, revision }: CommandReply) {
  const [found] = result.length === 0 ? [] : decodeObject(result)
  return found?.value
    ? { value: { ...found, bytes: found.value }, unchanged: { ifMatch: String(revision) } }
    : { value: null, unchanged: { ifNoneMatch: '*' } }
}
