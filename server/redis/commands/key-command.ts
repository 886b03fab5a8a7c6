import { type Reply, ReplyError } from '../reply.ts'
import { parseInt64 } from './numbers.ts'
import type { OpenKey } from './open-key.ts'

/** A Redis command on one key. */
export interface KeyCommand {
  /** In lower case. */
  readonly name: string
  /** The number of words, including the name. A negative number is a minimum. */
  readonly arity: number
  readonly isReadOnly: boolean
  /** The key is word 1, except in the group `scripts`, where it is word 3. */
  readonly group: 'keys' | 'strings' | 'hashes' | 'sets' | 'sorted sets' | 'scripts'
  /** What differs from Valkey, as a sentence for the reference. */
  readonly note?: string
  /**
   * `args` are the words after the first two, and `words` are all of them. Both are byte strings.
   * Errors: ReplyError. Only a script may have changed the key by then.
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
      ...(note && { note })
    })
  return { reads: define(true), writes: define(false) }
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

/** Returns a word as C code sees it, which is up to its first zero byte. */
export function beforeZeroByte(word: string): string {
  const end = word.indexOf('\0')
  return end < 0 ? word : word.slice(0, end)
}

export function optionOf(word = ''): string {
  return beforeZeroByte(word).toLowerCase()
}
