/** The change functions that run a list of Redis commands on one key, in order and within one round. */
import { ByteReader, ByteWriter } from '../../../core/bytes.ts'
import { AnnealError, DecodeError } from '../../../core/errors.ts'
import { valueBytesCeiling } from '../../../core/limits.ts'
import type { ChangeFunction, Command } from '../../paxos/command.ts'
import { byteString, encodeReply, type Protocol, type Reply } from '../reply.ts'
import { execute } from './key-command.ts'
import { OpenKey, stepsMax } from './open-key.ts'
import { keyCommands } from './table.ts'

/** A command as the client has sent it, with its name and its key. A string is a byte string. */
export type Words = readonly (Uint8Array | string)[]

export interface ListOptions {
  readonly protocol: Protocol
  /** `limits.maxValueBytes`. A command that would exceed it fails alone. */
  readonly valueBytesMax: number
  /**
   * A transaction runs all of its commands, or fails as a whole. Any other list stops early when it has become expensive.
   * It then has fewer replies than commands, but at least one, and the caller sends the remaining commands again.
   */
  readonly isTransaction: boolean
  /** The list runs only if the key has this revision. WATCH gets it from the `CommandReply` of an empty list. */
  readonly watchedRevision?: bigint | undefined
}

const pipelineReplyBytesMax = 256 * 1024

const readList = listFunction('redis-read', true)
const writeList = listFunction('redis-write', false)
export const redisChanges: readonly ChangeFunction[] = [readList, writeList]

/** Packs commands of `keyCommands` that all name the same key. `repliesOf` unpacks the result. */
export function listCommand(commands: readonly Words[], options: ListOptions): Command {
  const writer = new ByteWriter()
    .uint8(options.protocol)
    .varint(options.valueBytesMax)
    .uint8(Number(options.isTransaction))
    .string(options.watchedRevision?.toString() ?? '')
  for (const words of commands) {
    writer.varint(words.length)
    for (const word of words) {
      if (typeof word === 'string') writer.varint(word.length).latin1(word)
      else writer.lengthPrefixed(word)
    }
  }
  const isReadOnly = commands.every(
    ([name = '']) => keyCommands.get(textOf(name).toLowerCase())?.isReadOnly
  )
  return { change: isReadOnly ? readList : writeList, argument: writer.finish() }
}

/** Returns the encoded reply of each command that has run, or null if the watched key has changed. */
export function repliesOf(result: Uint8Array): Buffer[] | null {
  if (result.length === 0) return null
  const reader = new ByteReader(result, 1)
  const replies: Buffer[] = []
  while (reader.remaining > 0) replies.push(reader.lengthPrefixed())
  return replies
}

function textOf(word: Uint8Array | string): string {
  return typeof word === 'string' ? word : byteString(word)
}

function listFunction(name: string, isReadOnly: boolean): ChangeFunction {
  const apply: ChangeFunction['apply'] = (current, argument, { nowMs, revision }) => {
    const reader = new ByteReader(argument)
    const protocol = reader.uint8() === 3 ? 3 : 2
    const key = new OpenKey(current, nowMs, Math.min(reader.varint(), valueBytesCeiling))
    const [isTransaction, watched] = [reader.uint8() === 1, reader.string()]
    if (watched !== '' && watched !== String(revision)) return {}
    const replies = new ByteWriter().uint8(1)
    while (reader.remaining > 0) {
      replies.lengthPrefixed(encodeReply(run(key, readWords(reader), isReadOnly), protocol))
      if (reader.remaining > 0 && !mayContinue(key, replies.length, isTransaction)) break
    }
    const [next, result] = [key.close(), replies.finish()]
    return next === undefined ? { result } : { next, result }
  }
  return { name, isReadOnly, apply }
}

/** Errors: `value_too_large` for a transaction that cannot continue. */
function mayContinue(key: OpenKey, replyBytes: number, isTransaction: boolean): boolean {
  if (!isTransaction) return replyBytes <= pipelineReplyBytesMax && key.steps <= stepsMax / 10
  if (replyBytes <= key.replyBytesMax && key.steps <= 2 * stepsMax) return true
  throw new AnnealError(
    'value_too_large',
    'the transaction does too much work, or its replies are too large: split it'
  )
}

function readWords(reader: ByteReader): string[] {
  const words: string[] = []
  for (let left = reader.varint(); left > 0; left--) words.push(reader.latin1(reader.varint()))
  return words
}

function run(key: OpenKey, words: readonly string[], isReadOnly: boolean): Reply {
  const command = keyCommands.get(words[0]?.toLowerCase() ?? '')
  if (command === undefined || (isReadOnly && !command.isReadOnly))
    throw new DecodeError('a list has an unknown Redis command, or a write among reads')
  return execute(command, key, words)
}
