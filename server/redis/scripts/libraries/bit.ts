/** The library `bit`, which works on signed integers of 32 bits: https://bitop.luajit.org/api.html */
import type { HostFunction, LuaLibrary, LuaStack } from '../lua-stack.ts'

const scratch = new DataView(new ArrayBuffer(8))
/** Adding this to a double rounds it to an integer, which then is in the low bits of the sum. */
const roundingOffset = 2 ** 52 + 2 ** 51

function int32At(stack: LuaStack, index: number): number {
  scratch.setFloat64(0, stack.numberAt(index) + roundingOffset, true)
  return scratch.getInt32(0, true)
}

function unary(operate: (value: number) => number): HostFunction {
  return (stack) => {
    stack.pushNumber(operate(int32At(stack, 1)))
    return 1
  }
}

function variadic(combine: (left: number, right: number) => number): HostFunction {
  return (stack) => {
    let result = int32At(stack, 1)
    for (let index = stack.top; index > 1; index--) result = combine(result, int32At(stack, index))
    stack.pushNumber(result)
    return 1
  }
}

/** JavaScript's shifts use the low five bits of the count, as this library does. */
function shift(operate: (value: number, count: number) => number): HostFunction {
  return (stack) => {
    stack.pushNumber(operate(int32At(stack, 1), int32At(stack, 2)) | 0)
    return 1
  }
}

function swapBytes(value: number): number {
  scratch.setInt32(0, value, true)
  return scratch.getInt32(0, false)
}

/** The second argument is the number of digits. A negative one asks for capital letters. */
function tohex(stack: LuaStack): number {
  const digitsMax = 8
  const digits = (int32At(stack, 1) >>> 0).toString(16).padStart(digitsMax, '0')
  const count = stack.top < 2 ? digitsMax : int32At(stack, 2)
  const text = digits.slice(Math.max(0, digitsMax - Math.abs(count)))
  stack.pushString(count < 0 ? text.toUpperCase() : text)
  return 1
}

export const bit: LuaLibrary = {
  tobit: unary((value) => value),
  bnot: unary((value) => ~value),
  bswap: unary(swapBytes),
  band: variadic((left, right) => left & right),
  bor: variadic((left, right) => left | right),
  bxor: variadic((left, right) => left ^ right),
  lshift: shift((value, count) => value << count),
  rshift: shift((value, count) => value >>> count),
  arshift: shift((value, count) => value >> count),
  rol: shift((value, count) => (value << count) | (value >>> (32 - count))),
  ror: shift((value, count) => (value >>> count) | (value << (32 - count))),
  tohex
}
