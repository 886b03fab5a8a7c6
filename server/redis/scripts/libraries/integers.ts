/** A C `long` has 32 bits in WebAssembly and 64 in Valkey. These functions replace the ones of Lua that depend on it. */
import { beforeZeroByte } from '../../commands/key-command.ts'
import type { LuaStack } from '../lua-stack.ts'

const uint64Max = 2n ** 64n - 1n

/** Casts as C does on x86-64, where a number that is out of range becomes the lowest integer. */
export function toInt64(number: number): bigint {
  return Math.abs(number) < 2 ** 63 ? BigInt(Math.trunc(number)) : -(2n ** 63n)
}

/** Casts as C does on x86-64, where a negative number wraps around and one that is too large becomes 0. */
export function toUint64(number: number): bigint {
  if (number >= 2 ** 64) return 0n
  return number >= 0 ? BigInt(Math.trunc(number)) : BigInt.asUintN(64, toInt64(number))
}

/** One conversion of a pattern, such as `%-8.3d`. */
interface Conversion {
  readonly flags: string
  readonly width: number
  readonly precision: number | null
  readonly letter: string
}

/** Implements `string.format`. It prints the integers itself, and leaves the rest to Lua's function. */
export function format(stack: LuaStack): number {
  const argumentCount = stack.top
  let index = 1
  const widen = (text: string, flags: string, width: string, precision = '', letter = '') => {
    if (text === '%%') return text
    index++
    if (index > argumentCount) stack.failArgument(index, 'no value')
    if (flags.length > 5) stack.fail('invalid format (repeated flags)')
    if (/\d/.test(letter)) stack.fail('invalid format (width or precision too long)')
    if (!/[cdiouxXeEfgGqs]/.test(letter)) stack.fail(`invalid option '%${letter}' to 'format'`)
    // The arguments are checked here, so that an error names the script's call.
    if (letter === 'q' || letter === 's') {
      stack.requireText(index)
      return text
    }
    const number = stack.numberAt(index)
    if (!/[diouxX]/.test(letter)) return text
    const digits = precision === '' ? null : Number(precision.slice(1))
    stack.pushString(
      printInteger(number, { flags, width: Number(width), precision: digits, letter })
    )
    stack.replace(index)
    return '%s'
  }
  const pattern = stack.stringAt(1).replace(/%([-+ #0]*)(\d{0,2})(\.\d{0,2})?(.?)/gs, widen)
  stack.reserve(index + 1)
  stack.pushOriginal('format')
  stack.pushString(pattern)
  for (let value = 2; value <= index; value++) stack.pushCopy(value)
  stack.call(index, 1)
  return 1
}

/** Prints a number as an integer conversion of C's `printf` does. */
function printInteger(number: number, conversion: Conversion): string {
  const { flags, width, precision, letter } = conversion
  const value = letter === 'd' || letter === 'i' ? toInt64(number) : toUint64(number)
  const prefix = prefixOf(value, conversion)
  let digits = digitsOf(value < 0n ? -value : value, conversion)
  if (flags.includes('-')) return (prefix + digits).padEnd(width)
  if (flags.includes('0') && precision === null)
    digits = digits.padStart(width - prefix.length, '0')
  return (prefix + digits).padStart(width)
}

function prefixOf(value: bigint, { flags, letter }: Conversion): string {
  if (letter === 'x' || letter === 'X')
    return flags.includes('#') && value !== 0n ? `0${letter}` : ''
  if (letter === 'o' || letter === 'u') return ''
  if (value < 0n) return '-'
  if (flags.includes('+')) return '+'
  return flags.includes(' ') ? ' ' : ''
}

const radixes: Readonly<Record<string, number>> = { o: 8, x: 16, X: 16 }

function digitsOf(magnitude: bigint, { flags, precision, letter }: Conversion): string {
  const significant = magnitude === 0n ? '' : magnitude.toString(radixes[letter] ?? 10)
  const digits = significant.padStart(precision ?? 1, '0')
  if (letter === 'o' && flags.includes('#') && !digits.startsWith('0')) return `0${digits}`
  return letter === 'X' ? digits.toUpperCase() : digits
}

/** Implements `tonumber`. */
export function tonumber(stack: LuaStack): number {
  const base = stack.integerAt(2, 10)
  let number: number | null
  if (base === 10) {
    stack.requireValue(1)
    number = stack.isNumeric(1) ? stack.numberAt(1) : null
  } else {
    const text = beforeZeroByte(stack.stringAt(1))
    if (!(base >= 2 && base <= 36)) stack.failArgument(2, 'base out of range')
    number = parseUnsigned(text, base)
  }
  if (number === null) stack.pushNil()
  else stack.pushNumber(number)
  return 1
}

/** Parses a whole text as C's `strtoul` does: a negative number wraps around, and a larger one becomes the maximum. */
function parseUnsigned(text: string, base: number): number | null {
  const [, sign, word] = /^[ \t-\r]*([-+]?)([0-9a-z]+)[ \t-\r]*$/i.exec(text) ?? []
  if (word === undefined) return null
  let value = 0n
  for (const character of base === 16 ? word.replace(/^0x(?=.)/i, '') : word) {
    const digit = Number.parseInt(character, base)
    if (Number.isNaN(digit)) return null
    if (value <= uint64Max) value = value * BigInt(base) + BigInt(digit)
  }
  if (value > uint64Max) return Number(uint64Max)
  return Number(sign === '-' ? BigInt.asUintN(64, -value) : value)
}
