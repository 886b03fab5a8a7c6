/** The change functions that run a list of Redis commands on one key, in order and within one round. */

import { setImmediate } from 'node:timers/promises'
import { ByteReader, ByteWriter } from '../../../core/bytes.ts'
import { AnnealError, checkInput, DecodeError } from '../../../core/errors.ts'
import { inlineValueBytesMax, redisWordsMax, valueBytesCeiling } from '../../../core/limits.ts'
import { increaseCount } from '../../../core/maps.ts'
import type { QuotaName } from '../../cluster/buckets/bucket-record.ts'
import { quotaExceeded } from '../../data/quotas.ts'
import type { ChangeFunction, Command, Value } from '../../paxos/command.ts'
import { encodeReply, error, type Protocol } from '../reply.ts'
import type { ScriptSender } from '../scripts/script-job.ts'
import { scriptRunner } from '../scripts/script-runner.ts'
import { execute } from './key-command.ts'
import { OpenKey } from './open-key.ts'
import { isReadOnlyCommand, isScript, keyCommands } from './table.ts'

export interface CommandListOptions {
  readonly protocol: Protocol
  /** `limits.maxValueBytes`. A command that would exceed it fails alone. */
  readonly valueBytesMax: number
  /**
   * A list with larger replies has no effect, and only reports their size. A short command can have a long reply, so the
   * sender cannot know beforehand how much memory to reserve. There is no limit by default.
   */
  readonly replyBytesMax?: number
  /**
   * A transaction runs all of its commands, or fails as a whole. Any other list stops early when it has become expensive.
   * It then has fewer replies than commands, but at least one, and the caller sends the remaining commands again.
   */
  readonly isTransaction: boolean
  /** The list runs only if the key has this revision. WATCH gets it from the `CommandReply` of an empty list. */
  readonly watchedRevision?: bigint | undefined
  /** The lists of one connection share a limit of work in each tick. A list without a sender never waits for the event loop. */
  readonly sender?: ScriptSender | null
  /** The quota that the bucket has reached. A command that adds to it fails alone, but a transaction fails as a whole. */
  readonly reachedQuota?: QuotaName | undefined
}

/** What a list may use. `steps` are those of `OpenKey`. */
const pipelineCostMax = { replyBytes: 256 * 1024, steps: 2_500_000, scriptMs: 50 }
const transactionCostMax = { steps: 50_000_000, scriptMs: 5000 }
/** The first byte of a result. The result is empty if the watched key has changed. */
const resultKind = { replies: 1, repliesOfSlowScripts: 2, repliesTooLarge: 3 }

/** What it costs to decode and encode one byte of a collection. */
const valueByteSteps = 30
/** Cheaper lists are not counted, because a connection runs only some dozen lists at once. */
const countedStepsMin = 50_000

/**
 * The steps that each connection has used in this tick. A command with many keys starts dozens of rounds together, and
 * each of them may have a large collection to decode.
 */
const stepsInTick = new Map<string, number>()

const readList = listFunction('redis-read', true)
const demandingReadList = { ...readList, name: 'redis-demanding-read', isDemanding: true }
const writeList = listFunction('redis-write', false)
export const redisChanges: readonly ChangeFunction[] = [readList, demandingReadList, writeList]

/** Packs commands that all name the same key. Their words are byte strings. `repliesOf` unpacks the result. */
export function listCommand(
  commands: readonly (readonly string[])[],
  options: CommandListOptions
): Command {
  const writer = new ByteWriter()
    .uint8(options.protocol)
    .varint(options.valueBytesMax)
    .varint(options.replyBytesMax ?? 2 ** 32 - 1)
    .uint8(Number(options.isTransaction))
    .string(options.watchedRevision?.toString() ?? '')
    .string(options.sender?.token ?? '')
    .string(options.sender?.connection ?? '')
    .string(options.reachedQuota ?? '')
  for (const words of commands) {
    writer.varint(words.length)
    for (const word of words) writer.varint(word.length).latin1(word)
  }
  const argument = writer.finish()
  if (!commands.every(isReadOnlyCommand)) return { change: writeList, argument }
  const isDemanding = argument.length > inlineValueBytesMax || commands.some(isScript)
  return { change: isDemanding ? demandingReadList : readList, argument }
}

/** Returns the size of replies that were over `replyBytesMax`, or null if they were not. */
export function neededReplyBytes(result: Uint8Array): number | null {
  return result[0] === resultKind.repliesTooLarge ? new ByteReader(result, 1).varint() : null
}

/** Whether the scripts of a list have taken long, including their wait for other scripts. */
export function hadSlowScripts(result: Uint8Array): boolean {
  return result[0] === resultKind.repliesOfSlowScripts
}

/** Returns the encoded reply of each command that has run, or null if the watched key has changed. */
export function repliesOf(result: Uint8Array): Buffer[] | null {
  if (result.length === 0) return null
  const reader = new ByteReader(result, 1)
  const replies: Buffer[] = []
  while (reader.remaining > 0) replies.push(reader.lengthPrefixed())
  return replies
}

function listFunction(name: string, isReadOnly: boolean): ChangeFunction {
  const apply: ChangeFunction['apply'] = async (current, argument, { nowMs, revision }) => {
    const reader = new ByteReader(argument)
    const protocol = reader.uint8() === 3 ? 3 : 2
    const valueBytesMax = Math.min(reader.varint(), valueBytesCeiling)
    const replyBytesMax = reader.varint()
    const isTransaction = reader.uint8() === 1
    const watched = reader.string()
    const sender = { token: reader.string(), connection: reader.string() }
    const quota = reader.string()
    if (watched !== '' && watched !== String(revision)) return {}
    while ((stepsInTick.get(sender.connection) ?? 0) > pipelineCostMax.steps) await setImmediate()
    countSteps(sender, (current?.bytes.length ?? 0) * valueByteSteps)
    const key = new OpenKey(current, nowMs, valueBytesMax)
    const replies = new ByteWriter().uint8(resultKind.replies)
    const max = isTransaction
      ? { ...transactionCostMax, replyBytes: key.replyBytesMax }
      : pipelineCostMax
    let scriptMs = 0
    while (reader.remaining > 0) {
      const words = reader.list(() => reader.latin1(reader.varint()), redisWordsMax)
      if (isReadOnly && !isReadOnlyCommand(words))
        throw new DecodeError('a list of reads has a Redis command that writes')
      // In a full bucket each command of a pipeline works on a copy, which is kept unless it adds.
      const target =
        quota === '' || isTransaction ? key : new OpenKey(key.handOver(), nowMs, valueBytesMax)
      let reply: Uint8Array
      if (isScript(words)) {
        // Replies without reserved memory must not wait for the worker. The margin saves further attempts.
        if (replies.length > replyBytesMax)
          return tooLarge(Math.min(2 * replies.length, key.replyBytesMax))
        const startMs = performance.now()
        reply = await runScript(target, words, protocol, sender)
        scriptMs += performance.now() - startMs
      } else {
        const command = keyCommands.get(words[0]?.toLowerCase() ?? '')
        checkInput(command !== undefined, 'a list has an unknown Redis command')
        reply = encodeReply(execute(command, target, words), protocol)
      }
      if (target !== key && !keepUnlessAdding(key, target, quota))
        reply = encodeReply(error(`OOM ${quotaExceeded('this database', quota).message}`), protocol)
      replies.lengthPrefixed(reply)
      if (replies.length > max.replyBytes || key.steps > max.steps || scriptMs > max.scriptMs) break
    }
    countSteps(sender, key.steps)
    if (isTransaction && reader.remaining > 0)
      throw new AnnealError(
        'value_too_large',
        'the transaction does too much work, or its replies are too large: split it'
      )
    if (replies.length > replyBytesMax) return tooLarge(replies.length)
    const [next, result] = [key.close(), replies.finish()]
    // If only the command that adds were refused, DEL and HSET would lose the value that they replace.
    if (isTransaction && adds(current, next, quota)) throw quotaExceeded('this database', quota)
    if (scriptMs > pipelineCostMax.scriptMs) result[0] = resultKind.repliesOfSlowScripts
    return next === undefined ? { result } : { next, result }
  }
  return { name, isReadOnly, apply }
}

/** Gives the key the value of its copy. Returns false instead if that would add what the quota limits. */
function keepUnlessAdding(key: OpenKey, copy: OpenKey, quota: string): boolean {
  const [before, next] = [key.handOver(), copy.close()]
  key.steps += copy.steps + (before?.bytes.length ?? 0) * valueByteSteps
  if (adds(before, next, quota)) return false
  if (next !== undefined) key.setValue(next)
  return true
}

/** Whether a change adds what a reached quota limits. `quota` is empty if none is reached. */
function adds(before: Value | null, next: Value | null | undefined, quota: string): boolean {
  if (quota === '' || !next) return false
  return !before || (quota === 'maxBytes' && next.bytes.length > before.bytes.length)
}

function tooLarge(replyBytes: number) {
  return { result: new ByteWriter().uint8(resultKind.repliesTooLarge).varint(replyBytes).finish() }
}

function countSteps({ connection }: ScriptSender, steps: number): void {
  if (steps < countedStepsMin || connection === '') return
  if (stepsInTick.size === 0) void setImmediate().then(() => stepsInTick.clear())
  increaseCount(stepsInTick, connection, steps)
}

/** The script works on a copy of the value, so one that is stopped has changed nothing. */
async function runScript(
  key: OpenKey,
  words: readonly string[],
  protocol: Protocol,
  sender: ScriptSender
): Promise<Uint8Array> {
  const { reply, next } = await scriptRunner.run({
    sender,
    mode: isReadOnlyCommand(words) ? 'read' : 'write',
    args: words.slice(1),
    value: key.handOver(),
    nowMs: Number(key.nowMs),
    valueBytesMax: key.valueBytesMax,
    protocol
  })
  if (next !== undefined) key.setValue(next)
  return reply
}
