/** The commands that may name several keys. */

import { assert } from '../../../core/assert.ts'
import { AnnealError } from '../../../core/errors.ts'
import { atomicKeysMax } from '../../../core/limits.ts'
import { sumOf } from '../../../core/lists.ts'
import { fail, failArity, inPairs } from '../commands/key-command.ts'
import { needsSeveralKeys } from '../commands/refused.ts'
import type { KeyWork } from '../connection/key-queues.ts'
import { partlyApplied, refuseCommand, replyTooLarge } from '../error-replies.ts'
import { EncodedReply, ok } from '../reply.ts'
import { type CommandCall, type Handler, type HandlerReply, handlersOf } from './handler.ts'
import { admitBatch } from './transactions.ts'

const onKeys = handlersOf('keys', { keys: [1, -1, 1] })
const onStrings = handlersOf('strings', { keys: [1, -1, 2], role: 'write' })

export const severalKeysHandlers: readonly Handler[] = [
  counting('del', 'write'),
  counting('unlink', 'write'),
  counting('exists', 'read'),
  counting('touch', 'read'),
  onStrings('mget', -2, getMany, {
    keys: [1, -1, 1],
    role: 'read',
    note: `With more than ${atomicKeysMax} keys, it reads each key on its own.`
  }),
  onStrings('mset', -3, setMany, {
    note: `With more than ${atomicKeysMax} keys, it [is refused](#atomicity) by default.`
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
    note: 'It cannot be part of a transaction.'
  })
]

async function getMany(call: CommandCall, keys: readonly string[]): Promise<HandlerReply> {
  const distinct = [...new Set(keys)]
  const replies = isOneUnit(call, distinct.length)
    ? await runUnit(call, {
        kind: 'transaction',
        parts: distinct.map((key) => ({ key, commands: [['get', key]] })),
        isReadOnly: true
      })
    : await allReplies(
        distinct.map((key) => call.onKey(key, ['get', key])),
        'read'
      )
  const byKey = new Map(replies.map((reply, i) => [distinct[i], reply.isError ? null : reply]))
  const values = keys.map((key) => byKey.get(key) ?? null)
  // A key that is named many times takes no memory until the reply is joined.
  const { replyBytesMax } = call.services.limits
  if (sumOf(values, (value) => value?.bytes.length ?? 0) > replyBytesMax)
    throw replyTooLarge(replyBytesMax)
  return EncodedReply.array(values, call.session.protocol)
}

async function setMany(call: CommandCall, args: readonly string[]): Promise<HandlerReply> {
  const values = valuesOf(call, 'mset', args)
  if (isOneUnit(call, values.length)) {
    const parts = values.map(([key, value]) => ({ key, commands: [['set', key, value]] }))
    await runUnit(call, { kind: 'transaction', parts, isReadOnly: false })
    return ok
  }
  if (values.length > 1 && !call.pipeline.isTransaction)
    admitBatch(call, 'mset', `it has more than ${atomicKeysMax} keys`)
  const running = values.map(([key, value]) => call.onKey(key, ['set', key, value]))
  const replies = await allReplies(running, 'write')
  const refusal = replies.find(({ isError }) => isError)
  if (refusal === undefined || replies.every(({ isError }) => isError)) return refusal ?? ok
  throw partlyApplied(new AnnealError('quota_exceeded', 'only some keys were refused'))
}

async function rename(
  call: CommandCall,
  [from = '', to = '']: readonly string[]
): Promise<HandlerReply> {
  if (from === to) return call.onKey(from, ['rename', from, to])
  const parts = [from, to].map((key) => ({ key, commands: [] }))
  const [reply] = await runUnit(call, { kind: 'rename', parts, isReadOnly: false })
  assert(reply !== undefined, 'a rename has a reply')
  return reply
}

/** Whether a command with this many distinct keys goes to the atomic layer. Inside a transaction, EXEC decides that. */
function isOneUnit({ pipeline }: CommandCall, keyCount: number): boolean {
  return !pipeline.isTransaction && keyCount > 1 && keyCount <= atomicKeysMax
}

async function runUnit(
  { pipeline, session }: CommandCall,
  work: Omit<KeyWork, 'database'>
): Promise<readonly EncodedReply[]> {
  const replies = await pipeline.run({ ...work, database: session.database })
  assert(replies !== null, 'no key is watched')
  return replies
}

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
    const replies =
      role === 'write' && isOneUnit(call, byKey.length)
        ? await runUnit(call, {
            kind: 'transaction',
            parts: byKey.map(([key, same]) => ({ key, commands: [[name, ...same]] })),
            isReadOnly: false
          })
        : await allReplies(
            byKey.map(([key, same]) => call.onKey(key, [name, ...same])),
            role
          )
    return replies.find(({ isError }) => isError) ?? sumOf(replies, (reply) => Number(reply.line))
  }
  const when = role === 'write' ? `With more than ${atomicKeysMax} keys` : 'Outside a transaction'
  return onKeys(name, -2, run, { role, note: `${when}, it treats each key on its own.` })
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
