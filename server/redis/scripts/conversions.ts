/** Converts values between Redis and Lua. */

import type { ReplyValue } from 'lua-redis-wasm'
import { latin1Bytes, latin1Of } from '../../../core/bytes.ts'
import { beforeZeroByte, inPairs } from '../commands/key-command.ts'
import { double, error, flattened, map, type Protocol, type Reply, set } from '../reply.ts'

/** Converts the reply of a command for the script that has called it. */
export function toLua(reply: Reply, protocol: Protocol): ReplyValue {
  const convert = (item: Reply) => toLua(item, protocol)
  if (typeof reply === 'string') return latin1Bytes(reply)
  if (typeof reply !== 'object' || reply === null) return reply
  if (Array.isArray(reply)) return reply.map(convert)
  if (reply.kind === 'nullArray') return null
  if ('text' in reply)
    return reply.kind === 'error'
      ? { err: latin1Bytes(reply.text) }
      : { ok: latin1Bytes(reply.text) }
  if (protocol === 2) return convert(flattened(reply))
  if (reply.kind === 'double') return { double: reply.value }
  if (reply.kind === 'set') return { set: reply.items.map(convert) }
  const entries = inPairs(reply.entries.flat().map(convert))
  return reply.kind === 'map' ? { map: entries } : entries
}

/** Converts a script's result, in the form that `tagged` of the prelude gives it. */
export function fromLua(value: ReplyValue): Reply {
  if (typeof value === 'number' || typeof value === 'bigint') return value
  if (Buffer.isBuffer(value)) return latin1Of(value)
  if (!Array.isArray(value))
    return error('ERR the result of the script cannot be converted to a reply')
  const [kind, ...items] = value.map(fromLua)
  const text = typeof items[0] === 'string' ? items[0] : ''
  switch (kind) {
    case 'array':
      return items
    case 'set':
      return set(items)
    case 'map':
      return map(inPairs(items))
    case 'double':
      return double(latin1Bytes(text).readDoubleLE())
    case 'error':
    case 'status':
      return { kind, text: beforeZeroByte(text) }
    case 'verbatim':
    case 'bigNumber':
      return { kind, text }
    default:
      return kind === 'null' ? null : kind === 'true'
  }
}

/** Prints a number as an integer conversion of C's `printf` does, with 64 bits. */
export function formatInteger(
  number: number,
  [flags = '', width, precision = '', letter = '']: readonly string[]
): string {
  const isSigned = 'di'.includes(letter)
  const whole =
    Math.abs(number) < 2 ** (isSigned ? 63 : 64) ? BigInt(Math.trunc(number)) : -(2n ** 63n)
  const magnitude = isSigned && whole < 0n ? -whole : BigInt.asUintN(64, whole)
  const { radix, marker } = integerStyles[letter.toLowerCase()] ?? { radix: 10, marker: '' }
  const sign = whole < 0n ? '-' : (['+', ' '].find((flag) => flags.includes(flag)) ?? '')
  const prefix = (isSigned ? sign : '') + (flags.includes('#') ? marker : '')
  const hasZeros = flags.includes('0') && !flags.includes('-') && precision === ''
  const digits = hasZeros ? Number(width) - prefix.length : Number(precision.slice(1))
  const text = prefix + magnitude.toString(radix).padStart(digits, '0')
  const padded = flags.includes('-') ? text.padEnd(Number(width)) : text.padStart(Number(width))
  return letter === 'X' ? padded.toUpperCase() : padded
}

const integerStyles: Record<string, { radix: number; marker: string }> = {
  o: { radix: 8, marker: '0' },
  x: { radix: 16, marker: '0x' }
}
