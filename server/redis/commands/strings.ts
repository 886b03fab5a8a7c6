/** The commands on strings. MGET, MSET and MSETNX get here only from a script, where all their keys are the same. */

import { isInt64 } from '../../data/key-changes.ts'
import { ok, type Reply } from '../reply.ts'
import { addLongDoubles, type LongDouble, parseLongDouble } from './floats.ts'
import {
  commandsOf,
  fail,
  failArity,
  failSyntax,
  integerOf,
  type KeyCommand,
  optionOf
} from './key-command.ts'
import { absoluteMs, failExpiry, type TimeScale, timeScales } from './keys.ts'
import type { OpenKey } from './open-key.ts'

const { reads, writes } = commandsOf('strings')
/** The default of `proto-max-bulk-len` in Valkey. */
const valkeyStringBytesMax = 2 ** 29
/** The cost of parsing and adding a float. Many digits or a large exponent lead to arithmetic on thousands of bits. */
const floatSteps = { ordinary: 1000, huge: 300_000 }
const ordinaryFloatCharactersMax = 99
const largeExponent = /[ep][+-]?\d{3}/i

export const stringCommands: readonly KeyCommand[] = [
  reads('get', 2, (key) => key.string()),
  reads('mget', -2, (key, repeatedKeys) => {
    const value = key.type === 'string' ? key.string() : null
    return [value, ...repeatedKeys.map(() => value)]
  }),
  writes('set', -3, setWithOptions),
  writes('mset', -3, (key, args) => {
    key.replace(lastValueOf('mset', args), null)
    return ok
  }),
  writes('msetnx', -3, (key, args) => setIfAbsent(key, lastValueOf('msetnx', args))),
  writes('setnx', 3, (key, [value = '']) => setIfAbsent(key, value)),
  setExpiring('setex', timeScales.ex),
  setExpiring('psetex', timeScales.px),
  writes('getset', 3, (key, [value = '']) => setWithOptions(key, [value, 'get'])),
  writes('getdel', 2, (key) => {
    const value = key.string()
    key.delete()
    return value
  }),
  writes('getex', -2, getAndExpire),
  writes('delifeq', 3, (key, [value]) => {
    if (key.string() !== value) return 0
    key.delete()
    return 1
  }),
  writes('append', 3, (key, [tail = '']) => {
    const value = (key.string() ?? '') + tail
    key.update(value)
    return value.length
  }),
  reads('strlen', 2, (key) => key.string()?.length ?? 0),
  reads('getrange', 4, getRange),
  reads('substr', 4, getRange),
  writes('setrange', 4, setRange),
  writes('incr', 2, (key) => increment(key, 1n)),
  writes('decr', 2, (key) => increment(key, -1n)),
  writes('incrby', 3, (key, [by]) => increment(key, integerOf(by))),
  writes('incrbyfloat', 3, (key, [by]) => {
    const sum = floatSum(longDoubleOf(key, key.string() ?? '0'), longDoubleOf(key, by))
    key.update(sum)
    return sum
  }),
  writes('decrby', 3, (key, [text]) => {
    const by = -integerOf(text)
    return isInt64(by) ? increment(key, by) : fail('decrement would overflow')
  })
]

/** The options of SET and GETEX. Two different options of one slot exclude each other. */
type OptionSlot = 'condition' | 'expiry' | 'get'
type StringOptions = {
  [slot in OptionSlot]?: { readonly name: string; readonly argument?: string }
}

const scaleByName = new Map<string, TimeScale>(Object.entries(timeScales))
const timeSlots = [...scaleByName.keys()].map((name) => [name, 'expiry'] as const)
const getexSlots = new Map<string, OptionSlot>([...timeSlots, ['persist', 'expiry']])
const setSlots = new Map<string, OptionSlot>([
  ...timeSlots,
  ['keepttl', 'expiry'],
  ['nx', 'condition'],
  ['xx', 'condition'],
  ['ifeq', 'condition'],
  ['get', 'get']
])

function parseOptions(
  words: readonly string[],
  slots: ReadonlyMap<string, OptionSlot>
): StringOptions {
  const options: StringOptions = {}
  for (let i = 0; i < words.length; i++) {
    const name = optionOf(words[i])
    const slot = slots.get(name) ?? failSyntax()
    const earlier = options[slot]?.name
    // As in Valkey, every option but IFEQ may be repeated.
    if (earlier !== undefined && (earlier !== name || name === 'ifeq')) failSyntax()
    if (scaleByName.has(name) || name === 'ifeq') {
      i++
      options[slot] = { name, argument: words[i] ?? failSyntax() }
    } else options[slot] = { name }
  }
  return options
}

/** Returns the time at which a key will expire. Errors: ReplyError unless the text is a positive time within range. */
function positiveExpiry(command: string, key: OpenKey, scale: TimeScale, text = ''): bigint {
  const time = integerOf(text)
  if (time <= 0n) failExpiry(command)
  return absoluteMs(time, scale, key.nowMs) ?? failExpiry(command)
}

/** Returns null if the key will have no expiry. */
function expiryOf(command: string, key: OpenKey, expiry: StringOptions['expiry']): bigint | null {
  if (expiry === undefined) return null
  const scale = scaleByName.get(expiry.name)
  if (scale !== undefined) return positiveExpiry(command, key, scale, expiry.argument)
  return expiry.name === 'keepttl' ? key.expiresAtMs : null
}

function setWithOptions(key: OpenKey, [value = '', ...words]: readonly string[]): Reply {
  const { condition, expiry, get } = parseOptions(words, setSlots)
  const expiresAtMs = expiryOf('set', key, expiry)
  const before = get ? key.string() : null
  if (!isMet(key, condition)) return before
  key.replace(value, expiresAtMs)
  return get ? before : ok
}

function isMet(key: OpenKey, condition: StringOptions['condition']): boolean {
  if (condition === undefined) return true
  if (condition.name === 'ifeq') return key.string() === condition.argument
  return condition.name === 'xx' ? key.exists : !key.exists
}

/** Returns the value that MSET leaves. `args` are the first value, followed by pairs of the same key and another value. */
function lastValueOf(command: string, args: readonly string[]): string {
  const value = args.at(-1)
  if (value === undefined || args.length % 2 === 0) failArity(command)
  return value
}

function setIfAbsent(key: OpenKey, value: string): Reply {
  if (key.exists) return 0
  key.replace(value, null)
  return 1
}

function getAndExpire(key: OpenKey, words: readonly string[]): Reply {
  const { expiry } = parseOptions(words, getexSlots)
  const expiresAtMs = expiryOf('getex', key, expiry)
  const value = key.string()
  if (value === null || expiry === undefined) return value
  // PERSIST on a key without an expiry must not count as a change.
  if (expiresAtMs !== null || key.expiresAtMs !== null) key.expireAt(expiresAtMs)
  return value
}

function setRange(key: OpenKey, [offsetText, part = '']: readonly string[]): Reply {
  const offset = Number(integerOf(offsetText))
  if (offset < 0) fail('offset is out of range')
  const before = key.string() ?? ''
  if (part === '') return before.length
  const end = offset + part.length
  // Valkey refuses this size too, so the error has its wording.
  if (end > valkeyStringBytesMax) fail('string exceeds maximum allowed size (proto-max-bulk-len)')
  key.checkSize(end)
  key.update(before.slice(0, offset).padEnd(offset, '\0') + part + before.slice(end))
  return Math.max(end, before.length)
}

function setExpiring(name: string, scale: TimeScale): KeyCommand {
  return writes(name, 4, (key, [time, value = '']) => {
    key.replace(value, positiveExpiry(name, key, scale, time))
    return ok
  })
}

/** Returns the bytes from one index to another, including both. A negative index counts from the end. */
function getRange(key: OpenKey, args: readonly string[]): Reply {
  const [start, end] = [integerOf(args[0]), integerOf(args[1])]
  const value = key.string() ?? ''
  if (start < 0n && start > end) return ''
  const offsetOf = (index: bigint) =>
    index < 0n ? Math.max(0, value.length + Number(index)) : Number(index)
  return value.slice(offsetOf(start), offsetOf(end) + 1)
}

function increment(key: OpenKey, by: bigint): bigint {
  const sum = integerSum(integerOf(key.string() ?? '0'), by)
  key.update(String(sum))
  return sum
}

/** Adds two integers. Errors: ReplyError if the sum needs more than 64 bits. */
export function integerSum(a: bigint, b: bigint): bigint {
  return isInt64(a + b) ? a + b : fail('increment or decrement would overflow')
}

/** Parses a float, and counts the steps of computing with it. Errors: ReplyError with the text `problem`. */
export function longDoubleOf(
  key: OpenKey,
  text = '',
  problem = 'value is not a valid float'
): LongDouble {
  const isHuge = text.length > ordinaryFloatCharactersMax || largeExponent.test(text)
  key.steps += isHuge ? floatSteps.huge : floatSteps.ordinary
  return parseLongDouble(text) ?? fail(problem)
}

/** Adds two floats, and formats the sum. Errors: ReplyError if it is not finite. */
export function floatSum(a: LongDouble, b: LongDouble): string {
  return addLongDoubles(a, b) ?? fail('increment would produce NaN or Infinity')
}
