/** The library `struct`, with the sizes of C's types on x86-64: https://valkey.io/topics/lua-api/#struct-library */
import { latin1Bytes, latin1Of } from '../../../../core/bytes.ts'
import { beforeZeroByte } from '../../commands/key-command.ts'
import type { LuaLibrary, LuaStack } from '../lua-stack.ts'
import { toUint64 } from './integers.ts'

/** One option of a format that stands for data. */
interface Field {
  readonly letter: string
  /** In bytes. It is 0 for `s` and `c0`, whose size depends on the data. */
  readonly size: number
  /** The field starts at a multiple of this many bytes. */
  readonly alignment: number
  readonly isBigEndian: boolean
}

/** The default size of each option, in bytes. */
const sizes: Readonly<Record<string, number>> = {
  b: 1,
  B: 1,
  h: 2,
  H: 2,
  i: 4,
  I: 4,
  l: 8,
  L: 8,
  T: 8,
  f: 4,
  d: 8,
  x: 1,
  c: 1,
  s: 0
}
const integerBytesMax = 32
const nativeAlignment = 8

/** Parses the format, which is the first argument of every function. */
function* fieldsOf(stack: LuaStack): Generator<Field> {
  let isBigEndian = false
  let alignmentMax = 1
  for (const [option] of beforeZeroByte(stack.stringAt(1)).matchAll(/[ciI!]\d+|[^ ]/g)) {
    const letter = option.charAt(0)
    const count = option.length > 1 ? Number(option.slice(1)) : null
    if (count !== null && count >= 2 ** 31) stack.fail('integral size overflow')
    if (letter === '<' || letter === '>') {
      isBigEndian = letter === '>'
    } else if (letter === '!') {
      alignmentMax = count ?? nativeAlignment
      if (!Number.isInteger(Math.log2(alignmentMax)))
        stack.fail(`alignment ${alignmentMax} is not a power of 2`)
    } else {
      const size =
        count ?? sizes[letter] ?? stack.failArgument(1, `invalid format option '${letter}'`)
      if (letter !== 'c' && size > integerBytesMax)
        stack.fail(`integral size ${size} is larger than limit of ${integerBytesMax}`)
      const alignment = letter === 'c' || size === 0 ? 1 : Math.min(size, alignmentMax)
      yield { letter, size, alignment, isBigEndian }
    }
  }
}

/** Returns the number of bytes between an offset and the start of the field. */
function paddingBefore({ alignment }: Field, offset: number): number {
  const mask = alignment - 1
  return (alignment - (offset & mask)) & mask
}

function pack(stack: LuaStack): number {
  let packed = ''
  let index = 2
  // Valkey reports the first missing argument as nil.
  stack.pushNil()
  for (const field of fieldsOf(stack)) {
    packed += '\0'.repeat(paddingBefore(field, packed.length))
    if (field.letter === 'x') packed += '\0'
    else if (field.letter === 's') packed += `${stack.stringAt(index++)}\0`
    else if (field.letter === 'c') {
      const text = stack.stringAt(index++)
      if (text.length < field.size) stack.failArgument(index, 'string too short')
      packed += field.size === 0 ? text : text.slice(0, field.size)
    } else packed += encodeNumber(field, stack.numberAt(index++))
  }
  stack.pushString(packed)
  return 1
}

function encodeNumber({ letter, size, isBigEndian }: Field, number: number): string {
  const buffer = Buffer.alloc(integerBytesMax)
  if (letter === 'f') buffer.writeFloatLE(number)
  else if (letter === 'd') buffer.writeDoubleLE(number)
  else buffer.writeBigUInt64LE(toUint64(number))
  const bytes = buffer.subarray(0, size)
  return latin1Of(isBigEndian ? bytes.reverse() : bytes)
}

function decodeNumber({ letter, size, isBigEndian }: Field, text: string): number {
  const bytes = latin1Bytes(text)
  const buffer = Buffer.concat([isBigEndian ? bytes.reverse() : bytes], integerBytesMax)
  if (letter === 'f') return buffer.readFloatLE()
  if (letter === 'd') return buffer.readDoubleLE()
  const value = buffer.readBigUInt64LE()
  const isSigned = letter === letter.toLowerCase()
  return Number(isSigned ? BigInt.asIntN(8 * Math.min(size, 8), value) : value)
}

/** Returns to Lua the values, and then the position after them. */
function unpack(stack: LuaStack): number {
  const data = stack.stringAt(2)
  let offset = stack.integerAt(3, 1) - 1
  if (!(offset >= 0)) stack.failArgument(3, 'offset must be 1 or greater')
  const take = (size: number) => {
    if (size < 0 || offset + size > data.length) stack.failArgument(2, 'data string too short')
    offset += size
    return data.slice(offset - size, offset)
  }
  const argumentCount = stack.top
  for (const field of fieldsOf(stack)) {
    stack.reserve()
    offset += paddingBefore(field, offset)
    const text = take(field.size)
    if (field.letter === 's') {
      const end = data.indexOf('\0', offset)
      if (end < 0) stack.fail('unfinished string in data')
      stack.pushString(data.slice(offset, end))
      offset = end + 1
    } else if (field.letter === 'c' && field.size === 0) {
      // The previous value is the length, and the string takes its place.
      const length = stack.top
      if (length === argumentCount || !stack.isNumeric(length))
        stack.fail("format 'c0' needs a previous size")
      stack.pushString(take(Math.trunc(stack.numberAt(length))))
      stack.replace(length)
    } else if (field.letter === 'c') stack.pushString(text)
    else if (field.letter !== 'x') stack.pushNumber(decodeNumber(field, text))
  }
  stack.pushNumber(offset + 1)
  return stack.top - argumentCount
}

function size(stack: LuaStack): number {
  let total = 0
  for (const field of fieldsOf(stack)) {
    if (field.letter === 's') stack.failArgument(1, "option 's' has no fixed size")
    if (field.letter === 'c' && field.size === 0)
      stack.failArgument(1, "option 'c0' has no fixed size")
    total += paddingBefore(field, total) + field.size
  }
  stack.pushNumber(total)
  return 1
}

export const struct: LuaLibrary = { pack, unpack, size }
