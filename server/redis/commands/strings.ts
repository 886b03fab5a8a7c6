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

export const stringCommands: readonly KeyCommand[] = [
  reads('get', 2, (key) => key.string()),
  reads('mget', -2, (key, more) =>
    Array(1 + more.length).fill(key.type === 'string' ? key.string() : null)
  ),
  writes('set', -3, setWithOptions),
  writes('mset', -3, (key, args) => {
    if (args.length % 2 === 0) failArity('mset')
    key.replace(args.at(-1) ?? '', null)
    return ok
  }),
  writes('msetnx', -3, (key, args) =>
    args.length % 2 === 0 ? failArity('msetnx') : setIfAbsent(key, args)
  ),
  writes('setnx', 3, setIfAbsent),
  setExpiring('setex', timeScales.ex),
  setExpiring('psetex', timeScales.px),
  writes('getset', 3, (key, [value = '']) => setWithOptions(key, [value, 'get'])),
  writes('getdel', 2, (key) => {
    const value = key.string()
    key.delete()
    return value
  }),
  writes('getex', -2, (key, words) => {
    const { expiry } = parseOptions(words, getexSlots)
    const expiresAtMs = expiryOf('getex', key, expiry)
    const value = key.string()
    if (value === null || expiry === undefined) return value
    if (expiresAtMs !== null || key.expiresAtMs !== null) key.expireAt(expiresAtMs)
    return value
  }),
  writes('delifeq', 3, (key, [value]) => Number(key.string() === value && key.delete())),
  writes('append', 3, (key, [tail = '']) => {
    const value = (key.string() ?? '') + tail
    key.update(value)
    return value.length
  }),
  reads('strlen', 2, (key) => key.string()?.length ?? 0),
  reads('getrange', 4, getRange),
  reads('substr', 4, getRange),
  writes('setrange', 4, (key, [offsetText, part = '']) => {
    const offset = Number(integerOf(offsetText))
    if (offset < 0) fail('offset is out of range')
    const before = key.string() ?? ''
    if (part === '') return before.length
    const end = offset + part.length
    // Valkey refuses this size too, so it gets Valkey's words.
    if (end > 2 ** 29) fail('string exceeds maximum allowed size (proto-max-bulk-len)')
    key.checkSize(end)
    key.update(before.slice(0, offset).padEnd(offset, '\0') + part + before.slice(end))
    return Math.max(end, before.length)
  }),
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
type StringOptions = { [slot in OptionSlot]?: { readonly name: string; readonly argument: string } }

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
    if (earlier !== undefined && (earlier !== name || name === 'ifeq')) failSyntax()
    const hasArgument = scaleByName.has(name) || name === 'ifeq'
    options[slot] = { name, argument: hasArgument ? (words[++i] ?? failSyntax()) : '' }
  }
  return options
}

function positiveExpiry(command: string, key: OpenKey, scale: TimeScale, text = ''): bigint {
  const time = integerOf(text)
  return (time > 0n ? absoluteMs(time, scale, key.nowMs) : null) ?? failExpiry(command)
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
  if (condition !== undefined) {
    const { name, argument } = condition
    const holds = name === 'ifeq' ? key.string() === argument : key.exists === (name === 'xx')
    if (!holds) return before
  }
  key.replace(value, expiresAtMs)
  return get ? before : ok
}

function setIfAbsent(key: OpenKey, args: readonly string[]): Reply {
  if (key.exists) return 0
  key.replace(args.at(-1) ?? '', null)
  return 1
}

function setExpiring(name: string, scale: TimeScale): KeyCommand {
  return writes(name, 4, (key, [time, value = '']) => {
    key.replace(value, positiveExpiry(name, key, scale, time))
    return ok
  })
}

function getRange(key: OpenKey, args: readonly string[]): Reply {
  const [start, end] = [integerOf(args[0]), integerOf(args[1])]
  const value = key.string() ?? ''
  if (start < 0n && start > end) return ''
  const offsetOf = (index: bigint) => Math.max(0, Number(index) + (index < 0n ? value.length : 0))
  return value.slice(offsetOf(start), offsetOf(end) + 1)
}

function increment(key: OpenKey, by: bigint): bigint {
  const sum = integerSum(integerOf(key.string() ?? '0'), by)
  key.update(String(sum))
  return sum
}

export function integerSum(a: bigint, b: bigint): bigint {
  return isInt64(a + b) ? a + b : fail('increment or decrement would overflow')
}

export function longDoubleOf(
  key: OpenKey,
  text = '',
  problem = 'value is not a valid float'
): LongDouble {
  // Many digits or a large exponent lead to arithmetic on thousands of bits.
  key.steps += text.length > 99 || /[ep][+-]?\d{3}/i.test(text) ? 300_000 : 1000
  return parseLongDouble(text) ?? fail(problem)
}

export function floatSum(a: LongDouble, b: LongDouble): string {
  return addLongDoubles(a, b) ?? fail('increment would produce NaN or Infinity')
}
