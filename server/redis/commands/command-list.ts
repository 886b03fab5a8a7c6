/** The change functions that run a list of Redis commands on one key, in order and within one round. */

import { setImmediate } from 'node:timers/promises'
import { ByteReader, ByteWriter } from '../../../core/bytes.ts'
import { AnnealError, checkInput, DecodeError } from '../../../core/errors.ts'
import { receiptsBytesMax, valueBytesCeiling } from '../../../core/limits.ts'
import { increaseCount } from '../../../core/maps.ts'
import type { ComputedKey } from '../../atomic/computation.ts'
import type { QuotaName } from '../../cluster/buckets/bucket-record.ts'
import { quotaExceeded } from '../../data/quotas.ts'
import type { ChangeFunction, Command, Effect, Value } from '../../paxos/command.ts'
import { redisWordsMax } from '../limits.ts'
import { encodeReply, error, type Protocol, type Reply } from '../reply.ts'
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
   * A transaction runs all of its commands, or fails as a whole. Any other list stops early when it has become expensive, or
   * before a write would share it with large replies. It then has fewer replies than commands, but at least one, and the
   * caller sends the remaining commands again.
   */
  readonly isTransaction: boolean
  /** The list runs only if the key has this revision. WATCH gets it with `readRevision`. */
  readonly watchedRevision?: bigint | undefined
  /** The lists of one connection share a limit of work in each tick. A list without a sender never waits for the event loop. */
  readonly sender?: ScriptSender | null
  /** The quota that the bucket has reached. A command that would store a value fails alone, but a transaction fails as a whole. */
  readonly reachedQuota?: QuotaName | null
}

/** The options as the proposer has decoded them. */
interface ListHeader {
  readonly protocol: Protocol
  readonly valueBytesMax: number
  readonly replyBytesMax: number
  readonly isTransaction: boolean
  /** In decimal digits, or null if no key is watched. */
  readonly watchedRevision: string | null
  readonly sender: ScriptSender
  readonly reachedQuota: QuotaName | null
}

interface ListedCommand {
  readonly words: readonly string[]
  readonly isWrite: boolean
}

/** What a list has used, or may use. */
interface Cost {
  readonly replyBytes: number
  /** See `OpenKey.steps`. */
  readonly steps: number
  readonly scriptMs: number
}

/** On the wire, these values stand for an option that is not set. */
const unlimitedReplyBytes = 2 ** 32 - 1
const absentText = ''
const noSender: ScriptSender = { token: absentText, connection: absentText }

const pipelineCostMax: Cost = { replyBytes: 256 * 1024, steps: 2_500_000, scriptMs: 50 }
const transactionCostMax = { steps: 50_000_000, scriptMs: 5000 }
/**
 * The most bytes of replies that a pipelined write shares its list with. The list can be repeated at another proposer only
 * if its result fits into a receipt, and the other half of the room is for the write's own reply.
 */
const repliesBesideWriteBytesMax = receiptsBytesMax / 2
/** The first byte of a result. The result is empty if the watched key has changed. */
const resultKind = { replies: 1, repliesOfSlowScripts: 2, repliesTooLarge: 3 }

/** What it costs to decode and encode one byte of a collection. */
const valueByteSteps = 30
/** A list with fewer steps is not counted in `stepsInTick`, because a connection runs only some dozen lists at once. */
const countedStepsMin = 50_000

/**
 * The steps that each connection has used in this tick. A command with many keys starts dozens of rounds together, and
 * each of them may have a large collection to decode.
 */
const stepsInTick = new Map<string, number>()

const readList: ChangeFunction = { name: 'redis-read', isReadOnly: true, apply: listRunner('read') }
const writeList: ChangeFunction = {
  name: 'redis-write',
  isReadOnly: false,
  apply: listRunner('write')
}

/** Every node registers these functions, because any node can be the proposer of a key. */
export const redisChanges: readonly ChangeFunction[] = [readList, writeList]

/** A list without commands. It has no effect, and its `CommandReply` has the revision of the key. */
export const readRevision: Command = listCommand([], {
  protocol: 2,
  valueBytesMax: 0,
  isTransaction: false
})

/** Packs commands that all name the same key. Their words are byte strings. `repliesOf` unpacks the result. */
export function listCommand(
  commands: readonly (readonly string[])[],
  options: CommandListOptions
): Command {
  const writer = new ByteWriter()
  writeHeader(writer, options)
  for (const words of commands) {
    writer.varint(words.length)
    for (const word of words) writer.varint(word.length).latin1(word)
  }
  const change = commands.every(isReadOnlyCommand) ? readList : writeList
  return { change, argument: writer.finish() }
}

/** Runs a list on this node, on a key that it has read. Errors: those of `listCommand`'s change function. */
export function runListHere(
  commands: readonly (readonly string[])[],
  options: CommandListOptions,
  { value, revision }: ComputedKey,
  nowMs: number
): Promise<Effect> {
  return listRunner('write')(value, listCommand(commands, options).argument, { nowMs, revision })
}

/** Joins the results of lists that have all run, as if they had been one list. */
export function joinedResult(results: readonly Uint8Array[]): Buffer {
  const kind = results.some(hadSlowScripts) ? resultKind.repliesOfSlowScripts : resultKind.replies
  return Buffer.concat([Buffer.of(kind), ...results.map((result) => result.subarray(1))])
}

/** Returns the result of a list that has one reply. */
export function resultOfReply(reply: Reply, protocol: Protocol): Buffer {
  const writer = new ByteWriter().uint8(resultKind.replies)
  return writer.lengthPrefixed(encodeReply(reply, protocol)).finish()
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

function writeHeader(writer: ByteWriter, options: CommandListOptions): void {
  const sender = options.sender ?? noSender
  writer
    .uint8(options.protocol)
    .varint(options.valueBytesMax)
    .varint(options.replyBytesMax ?? unlimitedReplyBytes)
    .uint8(Number(options.isTransaction))
    .string(options.watchedRevision?.toString() ?? absentText)
    .string(sender.token)
    .string(sender.connection)
    .string(options.reachedQuota ?? absentText)
}

/** Errors: DecodeError. */
function readHeader(reader: ByteReader): ListHeader {
  const optionalText = () => {
    const text = reader.string()
    return text === absentText ? null : text
  }
  const protocol = reader.uint8() === 3 ? 3 : 2
  const valueBytesMax = Math.min(reader.varint(), valueBytesCeiling)
  const replyBytesMax = reader.varint()
  const isTransaction = reader.uint8() === 1
  const watchedRevision = optionalText()
  const sender = { token: reader.string(), connection: reader.string() }
  const reachedQuota = optionalText()
  if (reachedQuota !== null && reachedQuota !== 'maxKeys' && reachedQuota !== 'maxBytes')
    throw new DecodeError('a list of Redis commands names an unknown quota')
  return {
    protocol,
    valueBytesMax,
    replyBytesMax,
    isTransaction,
    watchedRevision,
    sender,
    reachedQuota
  }
}

/** Returns the function that runs a list on the proposer. With `read`, it refuses a command that writes. */
function listRunner(access: 'read' | 'write') {
  return async (
    current: Value | null,
    argument: Uint8Array,
    { nowMs, revision }: { readonly nowMs: number; readonly revision: bigint }
  ): Promise<Effect> => {
    const reader = new ByteReader(argument)
    const header = readHeader(reader)
    const { watchedRevision, sender } = header
    if (watchedRevision !== null && watchedRevision !== String(revision)) return {}
    while (hasUsedUpTick(sender)) await setImmediate()
    countSteps(sender, codingStepsOf(current))
    const list = new RunningList(header, current, nowMs)
    while (reader.remaining > 0 && !list.isFull) {
      const words = reader.list(() => reader.latin1(reader.varint()), redisWordsMax)
      const isWrite = !isReadOnlyCommand(words)
      if (access === 'read' && isWrite)
        throw new DecodeError('a list of reads has a Redis command that writes')
      if (isWrite && !list.hasRoomForWrite()) break
      if (!isScript(words)) list.runCommand({ words, isWrite })
      // Replies without reserved memory must not be held while a script waits for the worker.
      else if (list.hasTooLargeReplies) return list.askForRoom()
      else await list.runScript({ words, isWrite })
    }
    countSteps(sender, list.steps)
    if (header.isTransaction && reader.remaining > 0)
      throw new AnnealError(
        'value_too_large',
        'the transaction does too much work, or its replies are too large: split it'
      )
    return list.finish()
  }
}

/** A list while it runs: its key, and the replies so far. */
class RunningList {
  readonly #header: ListHeader
  readonly #nowMs: number
  readonly #key: OpenKey
  readonly #costMax: Cost
  readonly #replies = new ByteWriter().uint8(resultKind.replies)
  #scriptMs = 0
  #hasWrite = false
  #restsOnTime = false
  #hasDeferredRead = false

  constructor(header: ListHeader, value: Value | null, nowMs: number) {
    this.#header = header
    this.#nowMs = nowMs
    this.#key = new OpenKey(value, nowMs, header.valueBytesMax)
    this.#costMax = header.isTransaction
      ? { ...transactionCostMax, replyBytes: this.#key.replyBytesMax }
      : pipelineCostMax
  }

  get steps(): number {
    return this.#key.steps
  }

  /** Whether the list must end before its next command. */
  get isFull(): boolean {
    if (this.#hasDeferredRead) return true
    const { replyBytes, steps, scriptMs } = this.#costMax
    return this.#replies.length > replyBytes || this.steps > steps || this.#scriptMs > scriptMs
  }

  /** Whether the replies exceed the memory that the sender has reserved. */
  get hasTooLargeReplies(): boolean {
    return this.#replies.length > this.#header.replyBytesMax
  }

  /** Whether the list may have a write beside its replies and `moreBytes`. A transaction cannot be split, so it always may. */
  hasRoomForWrite(moreBytes = 0): boolean {
    const bytes = this.#replies.length + moreBytes
    return this.#header.isTransaction || bytes <= repliesBesideWriteBytesMax
  }

  /** Errors: DecodeError for an unknown command. */
  runCommand({ words, isWrite }: ListedCommand): void {
    const [name] = words
    const command = name === undefined ? undefined : keyCommands.get(name.toLowerCase())
    checkInput(command !== undefined, 'a list has an unknown Redis command')
    const target = this.#nextTarget()
    const reply = encodeReply(execute(command, target, words), this.#header.protocol)
    this.#addReply(target, reply, isWrite)
  }

  /** Errors: those of `ScriptRunner.run`. */
  async runScript(script: ListedCommand): Promise<void> {
    const { protocol, sender } = this.#header
    const target = this.#nextTarget()
    const startMs = performance.now()
    const reply = await runInWorker(target, script, protocol, sender)
    this.#scriptMs += performance.now() - startMs
    this.#addReply(target, reply, script.isWrite)
  }

  /** Ends the list early and without an effect. It asks for twice the room so far, because further replies will follow. */
  askForRoom(): Effect {
    this.#key.abandon()
    return repliesTooLarge(Math.min(2 * this.#replies.length, this.#key.replyBytesMax))
  }

  /** Returns the next value and the replies. Errors: `quota_exceeded` for a transaction that would store a value in a full database. */
  finish(): Effect {
    const { isTransaction, reachedQuota } = this.#header
    if (this.hasTooLargeReplies) {
      this.#key.abandon()
      return repliesTooLarge(this.#replies.length)
    }
    const next = this.#key.close()
    const result = this.#replies.finish()
    // A transaction fails as a whole. If only its HSET were refused, the DEL before it would lose the old value.
    if (isTransaction && reachedQuota !== null && next)
      throw quotaExceeded('this database', reachedQuota)
    if (this.#scriptMs > pipelineCostMax.scriptMs) result[0] = resultKind.repliesOfSlowScripts
    return next === undefined ? { result } : { next, result, restsOnTime: this.#restsOnTime }
  }

  /** Returns the key for the next command. In a full database a command outside a transaction gets a copy, which can be discarded. */
  #nextTarget(): OpenKey {
    const { reachedQuota, isTransaction, valueBytesMax } = this.#header
    if (reachedQuota === null || isTransaction) return this.#key
    return new OpenKey(this.#key.handOver(), this.#nowMs, valueBytesMax)
  }

  /** Adds the reply of a command that has run on `target`. If that is a copy with a new value, the command is refused instead. */
  #addReply(target: OpenKey, reply: Uint8Array, isWrite: boolean): void {
    this.#restsOnTime ||= target.hasSetExpiry
    if (isWrite) this.#hasWrite = true
    else if (this.#hasWrite && !this.hasRoomForWrite(reply.length)) {
      // The read has had no effect, so it can run again in the next list.
      this.#hasDeferredRead = true
      return
    }
    const { reachedQuota, protocol } = this.#header
    const isCopy = target !== this.#key && reachedQuota !== null
    if (isCopy && !keepUnlessStoring(this.#key, target)) {
      const { message } = quotaExceeded('this database', reachedQuota)
      this.#replies.lengthPrefixed(encodeReply(error(`OOM ${message}`), protocol))
    } else this.#replies.lengthPrefixed(reply)
  }
}

/** Deletes the key if its copy was deleted. Returns false if the copy has a new value, which is discarded. */
function keepUnlessStoring(key: OpenKey, copy: OpenKey): boolean {
  const next = copy.close()
  key.steps += copy.steps + codingStepsOf(key.handOver())
  if (next === null) key.setValue(null)
  return !next
}

function repliesTooLarge(replyBytes: number): Effect {
  return { result: new ByteWriter().uint8(resultKind.repliesTooLarge).varint(replyBytes).finish() }
}

/** The steps that it takes to decode and encode a value. */
function codingStepsOf(value: Value | null): number {
  return value === null ? 0 : value.bytes.length * valueByteSteps
}

function hasUsedUpTick({ connection }: ScriptSender): boolean {
  return (stepsInTick.get(connection) ?? 0) > pipelineCostMax.steps
}

function countSteps({ connection }: ScriptSender, steps: number): void {
  if (steps < countedStepsMin || connection === noSender.connection) return
  if (stepsInTick.size === 0) void setImmediate().then(() => stepsInTick.clear())
  increaseCount(stepsInTick, connection, steps)
}

/** Runs a script and returns its reply. It works on a copy of the value, so a script that is stopped has changed nothing. */
async function runInWorker(
  key: OpenKey,
  { words, isWrite }: ListedCommand,
  protocol: Protocol,
  sender: ScriptSender
): Promise<Uint8Array> {
  const {
    reply,
    next,
    hasSetExpiry = false
  } = await scriptRunner.run({
    sender,
    mode: isWrite ? 'write' : 'read',
    args: words.slice(1),
    value: key.handOver(),
    nowMs: Number(key.nowMs),
    valueBytesMax: key.valueBytesMax,
    protocol
  })
  if (next !== undefined) key.setValue(next)
  key.hasSetExpiry ||= hasSetExpiry
  return reply
}
