import { sumOf } from '../../../core/lists.ts'
import { parseInt64 } from '../../data/key-changes.ts'
import { error, type Reply, ReplyError } from '../reply.ts'
import type { OpenKey } from './open-key.ts'

/** A Redis command on one key. */
export interface KeyCommand {
  /** In lower case. */
  readonly name: string
  /** The number of words, including the name. A negative number is a minimum. */
  readonly arity: number
  readonly isReadOnly: boolean
  readonly group: 'keys' | 'strings' | 'hashes' | 'sets' | 'sorted sets' | 'scripts'
  /** What differs from Valkey, as a sentence for the reference. */
  readonly note: string | undefined
  /**
   * `args` are the words after the first two, and `words` are all of them. Both are byte strings.
   * Errors: ReplyError. The command has not changed the key then.
   */
  run(key: OpenKey, args: readonly string[], words: readonly string[]): Reply
}

/** Returns the functions that define the commands of a group. */
export function commandsOf(group: KeyCommand['group']) {
  const define =
    (isReadOnly: boolean) =>
    (name: string, arity: number, run: KeyCommand['run'], note?: string): KeyCommand => ({
      name,
      arity,
      isReadOnly,
      group,
      run,
      note
    })
  return { reads: define(true), writes: define(false) }
}

/** The cost of a command, of an error, and of a word or an item of a reply. See `OpenKey.steps`. */
const [commandSteps, errorSteps, itemSteps] = [1000, 5000, 150]

/** Runs a command, and counts its steps. An error becomes its reply. */
export function execute(command: KeyCommand, key: OpenKey, words: readonly string[]): Reply {
  key.steps += commandSteps + words.length * itemSteps
  try {
    if (!fitsArity(command.arity, words.length)) failArity(command.name)
    const reply = command.run(key, words.slice(2), words)
    // A reply can repeat a large member, which takes no memory until it is encoded.
    if (weigh(reply, key) > key.replyBytesMax)
      fail(`the reply would have more than ${key.replyBytesMax} bytes: ask for less at once`)
    return reply
  } catch (thrown) {
    if (!(thrown instanceof ReplyError)) throw thrown
    key.steps += errorSteps
    return error(thrown.message)
  }
}

/** Returns the bytes in the strings of a reply, and counts the steps to encode it. */
function weigh(reply: Reply, key: OpenKey): number {
  key.steps += itemSteps + (typeof reply === 'string' ? reply.length >> 2 : 0)
  if (typeof reply === 'string') return reply.length
  if (typeof reply !== 'object' || reply === null) return 0
  if (Array.isArray(reply)) return sumOf(reply, (item) => weigh(item, key))
  if ('entries' in reply) return weigh(reply.entries, key)
  if ('value' in reply && !Number.isSafeInteger(reply.value)) key.steps += commandSteps
  return 'items' in reply ? weigh(reply.items, key) : 0
}

export function inPairs<T>(items: readonly T[]): [T, T][] {
  return Array.from({ length: items.length >> 1 }, (_, i) => [
    items[2 * i] as T,
    items[2 * i + 1] as T
  ])
}

export function fitsArity(arity: number, words: number): boolean {
  return arity < 0 ? words >= -arity : words === arity
}

/** Ends the command with an error of the code `ERR`. */
export function fail(message: string): never {
  throw new ReplyError(`ERR ${message}`)
}

export function failSyntax(): never {
  fail('syntax error')
}

export function failArity(name: string): never {
  fail(`wrong number of arguments for '${name}' command`)
}

export function integerOf(text = '', problem = 'value is not an integer or out of range'): bigint {
  return parseInt64(text) ?? fail(problem)
}

/** Parses the number of keys of a script, which are the first of `words`. */
export function scriptKeyCountOf(text: string | undefined, words: readonly string[]): number {
  const count = Number(integerOf(text))
  if (count > words.length) fail("Number of keys can't be greater than number of args")
  if (count < 0) fail("Number of keys can't be negative")
  return count
}

/** Returns a word as C code sees it, which is up to its first zero byte. */
export function beforeZeroByte(word: string): string {
  const end = word.indexOf('\0')
  return end < 0 ? word : word.slice(0, end)
}

export function optionOf(word = ''): string {
  return beforeZeroByte(word).toLowerCase()
}
