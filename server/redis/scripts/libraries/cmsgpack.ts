/** The library `cmsgpack`. It has the types of https://msgpack.org except for `bin` and `ext`. */
import { latin1Bytes, latin1Of } from '../../../../core/bytes.ts'
import type { LuaLibrary, LuaStack } from '../lua-stack.ts'

/** As in Valkey, a table at this depth is packed as nil, which also ends a cycle. */
const packDepthMax = 16
const unpackDepthMax = 200

/** The first bytes of values. A `fix` marker has a small number or length added to it. */
const markers = {
  fixmap: 0x80,
  fixarray: 0x90,
  fixstr: 0xa0,
  nil: 0xc0,
  false: 0xc2,
  true: 0xc3,
  float32: 0xca,
  float64: 0xcb,
  uint8: 0xcc,
  uint16: 0xcd,
  uint32: 0xce,
  uint64: 0xcf,
  int8: 0xd0,
  int16: 0xd1,
  int32: 0xd2,
  int64: 0xd3,
  str8: 0xd9,
  str16: 0xda,
  str32: 0xdb,
  array16: 0xdc,
  array32: 0xdd,
  map16: 0xde,
  map32: 0xdf,
  negativeFixint: 0xe0
} as const

const byte = String.fromCharCode

function pack(stack: LuaStack): number {
  if (stack.top === 0) stack.failArgument(0, 'MessagePack pack needs input.')
  let packed = ''
  for (let index = 1; index <= stack.top; index++) packed += encode(stack, index, 0)
  stack.pushString(packed)
  return 1
}

function encode(stack: LuaStack, index: number, depth: number): string {
  const type = stack.typeAt(index)
  if (type === 'boolean') return byte(stack.booleanAt(index) ? markers.true : markers.false)
  if (type === 'number') return encodeNumber(stack.numberAt(index))
  if (type === 'string') return encodeString(stack.stringAt(index))
  if (type !== 'table' || depth >= packDepthMax) return byte(markers.nil)
  const encodeItem = (item: number) => encode(stack, item, depth + 1)
  const shape = stack.arrayShapeOf(index)
  if (shape !== null && shape.count === shape.highest) {
    const items = stack.mapItems(index, shape.count, encodeItem)
    return joinAfterLength(items, markers.fixarray, markers.array16, markers.array32)
  }
  const entries = stack.mapEntries(index, (key, value) => encodeItem(key) + encodeItem(value))
  return joinAfterLength(entries, markers.fixmap, markers.map16, markers.map32)
}

function joinAfterLength(items: string[], fix: number, marker16: number, marker32: number): string {
  const { length } = items
  if (length < 16) return byte(fix + length) + items.join('')
  if (length < 2 ** 16) return markedInteger(marker16, 2, length) + items.join('')
  return markedInteger(marker32, 4, length) + items.join('')
}

function encodeString(text: string): string {
  const { length } = text
  if (length < 32) return byte(markers.fixstr + length) + text
  if (length < 2 ** 8) return markedInteger(markers.str8, 1, length) + text
  if (length < 2 ** 16) return markedInteger(markers.str16, 2, length) + text
  return markedInteger(markers.str32, 4, length) + text
}

function encodeNumber(number: number): string {
  if (Number.isInteger(number) && number >= -(2 ** 63) && number < 2 ** 63)
    return encodeInteger(number)
  const isFloat32 = Math.fround(number) === number
  const bytes = Buffer.alloc(isFloat32 ? 4 : 8)
  if (isFloat32) bytes.writeFloatBE(number)
  else bytes.writeDoubleBE(number)
  return byte(isFloat32 ? markers.float32 : markers.float64) + latin1Of(bytes)
}

function encodeInteger(integer: number): string {
  if (integer >= 2 ** 32) return markedInteger(markers.uint64, 8, integer)
  if (integer >= 2 ** 16) return markedInteger(markers.uint32, 4, integer)
  if (integer >= 2 ** 8) return markedInteger(markers.uint16, 2, integer)
  if (integer >= 2 ** 7) return markedInteger(markers.uint8, 1, integer)
  if (integer >= -32) return byte(integer & 0xff)
  if (integer >= -(2 ** 7)) return markedInteger(markers.int8, 1, integer)
  if (integer >= -(2 ** 15)) return markedInteger(markers.int16, 2, integer)
  if (integer >= -(2 ** 31)) return markedInteger(markers.int32, 4, integer)
  return markedInteger(markers.int64, 8, integer)
}

/** Returns the marker, followed by the integer in `size` bytes. */
function markedInteger(marker: number, size: number, integer: number): string {
  const bytes = Buffer.alloc(8)
  bytes.writeBigInt64BE(BigInt(integer))
  return byte(marker) + latin1Of(bytes.subarray(-size))
}

/** Decodes values from a string, and pushes them. */
class Unpacker {
  readonly #stack: LuaStack
  readonly #data: Buffer
  #offset: number

  constructor(stack: LuaStack, data: string, offset: number) {
    this.#stack = stack
    this.#data = latin1Bytes(data)
    this.#offset = offset
  }

  /** The offset of the next value, or null at the end of the data. */
  get nextOffset(): number | null {
    return this.#offset < this.#data.length ? this.#offset : null
  }

  /** Pushes up to `limit` values, and returns their number. */
  pushValues(limit: number): number {
    let count = 0
    for (; count < limit && this.nextOffset !== null; count++) this.#pushValue(0)
    return count
  }

  #pushValue(depth: number): void {
    const stack = this.#stack
    if (depth > unpackDepthMax) stack.fail('Too many nested values in input.')
    stack.reserve()
    const marker = this.#unsigned(1)
    if (marker < markers.fixmap) stack.pushNumber(marker)
    else if (marker < markers.fixarray) this.#pushMap(marker - markers.fixmap, depth)
    else if (marker < markers.fixstr) this.#pushArray(marker - markers.fixarray, depth)
    else if (marker < markers.nil) this.#pushString(marker - markers.fixstr)
    else if (marker >= markers.negativeFixint) stack.pushNumber(marker - 256)
    else if (marker === markers.nil) stack.pushNil()
    else if (marker === markers.false) stack.pushBoolean(false)
    else if (marker === markers.true) stack.pushBoolean(true)
    else if (marker === markers.str8) this.#pushString(this.#unsigned(1))
    else if (marker === markers.str16) this.#pushString(this.#unsigned(2))
    else if (marker === markers.str32) this.#pushString(this.#unsigned(4))
    else if (marker === markers.array16) this.#pushArray(this.#unsigned(2), depth)
    else if (marker === markers.array32) this.#pushArray(this.#unsigned(4), depth)
    else if (marker === markers.map16) this.#pushMap(this.#unsigned(2), depth)
    else if (marker === markers.map32) this.#pushMap(this.#unsigned(4), depth)
    else stack.pushNumber(this.#number(marker))
  }

  #number(marker: number): number {
    switch (marker) {
      case markers.float32:
        return this.#take(4).readFloatBE()
      case markers.float64:
        return this.#take(8).readDoubleBE()
      case markers.uint8:
        return this.#unsigned(1)
      case markers.uint16:
        return this.#unsigned(2)
      case markers.uint32:
        return this.#unsigned(4)
      case markers.int8:
        return this.#take(1).readInt8()
      case markers.int16:
        return this.#take(2).readInt16BE()
      case markers.int32:
        return this.#take(4).readInt32BE()
      // Valkey reads both as signed.
      case markers.uint64:
      case markers.int64:
        return Number(this.#take(8).readBigInt64BE())
      default:
        return this.#stack.fail('Bad data format in input.')
    }
  }

  #pushString(length: number): void {
    this.#stack.pushString(latin1Of(this.#take(length)))
  }

  #pushArray(length: number, depth: number): void {
    const table = this.#stack.pushTable()
    for (let position = 1; position <= length; position++) {
      this.#pushValue(depth + 1)
      this.#stack.setItem(table, position)
    }
  }

  #pushMap(length: number, depth: number): void {
    const table = this.#stack.pushTable()
    for (let i = 0; i < length; i++) {
      this.#pushValue(depth + 1)
      this.#pushValue(depth + 1)
      this.#stack.setEntry(table)
    }
  }

  #unsigned(size: number): number {
    return this.#take(size).readUIntBE(0, size)
  }

  #take(size: number): Buffer {
    const start = this.#offset
    this.#offset += size
    if (this.#offset > this.#data.length) this.#stack.fail('Missing bytes in input.')
    return this.#data.subarray(start, this.#offset)
  }
}

function unpack(stack: LuaStack): number {
  return new Unpacker(stack, stack.stringAt(1), 0).pushValues(Infinity)
}

/** Returns to Lua the offset of the next value, or -1 at the end of the data, and then up to `limit` values. */
function unpackSome(stack: LuaStack, limit: number, offset: number): number {
  // Valkey takes these arguments as a call of `unpack`.
  if (limit === 0 && offset === 0) return unpack(stack)
  const data = stack.stringAt(1)
  if (!(offset >= 0 && limit >= 0))
    stack.fail(`Invalid request to unpack with offset of ${offset} and limit of ${data.length}.`)
  if (offset > data.length)
    stack.fail(`Start offset ${offset} greater than input length ${data.length}.`)
  const unpacker = new Unpacker(stack, data, offset)
  stack.truncate(1)
  const count = unpacker.pushValues(limit)
  stack.pushNumber(unpacker.nextOffset ?? -1)
  stack.replace(1)
  return 1 + count
}

export const cmsgpack: LuaLibrary = {
  pack,
  unpack,
  unpack_one: (stack) => unpackSome(stack, 1, stack.integerAt(2, 0)),
  unpack_limit: (stack) => unpackSome(stack, Math.trunc(stack.numberAt(2)), stack.integerAt(3, 0))
}
