/**
 * Rewrites a WebAssembly module so that it pays for its work from a counter, and traps when the counter is used up.
 * Lua's own instruction hook is not enough: `pcall` catches its error, and it never fires inside a string pattern.
 * The format is that of https://webassembly.github.io/spec/core/binary/.
 */
import { assert } from '../../../core/assert.ts'
import { ByteReader, ByteWriter } from '../../../core/bytes.ts'

export interface Bounds {
  /** The size of the memory, in pages of 64 KiB. */
  readonly initialPages: number
  readonly pagesMax: number
  /** A call traps if the C stack has grown below this address. The stack pointer is global 0. */
  readonly stackFloor: number
}

const section = { memory: 5, global: 6, export: 7, code: 10 }
const op = {
  unreachable: 0x00,
  loop: 0x03,
  if: 0x04,
  end: 0x0b,
  branchTable: 0x0e,
  globalGet: 0x23,
  globalSet: 0x24,
  i32Const: 0x41,
  f32Const: 0x43,
  f64Const: 0x44,
  lessThan: 0x48,
  subtract: 0x6b,
  shiftRight: 0x76,
  prefix: 0xfc
}
const prefixed = { lastTruncation: 7, memoryCopy: 10, memoryFill: 11 }
const [noResult, globalKind, hasMaximum] = [0x40, 3, 1]
const mutableI32 = [0x7f, 1, op.i32Const, 0, op.end]

/** Ranges of opcodes, with the number of LEB128 immediates that follow each. */
const immediates = [
  [0x00, 0x01, 0],
  [0x02, 0x04, 1],
  [0x05, 0x05, 0],
  [0x0b, 0x0b, 0],
  [0x0c, 0x0d, 1],
  [0x0f, 0x0f, 0],
  [0x10, 0x10, 1],
  [0x11, 0x11, 2],
  [0x1a, 0x1b, 0],
  [0x20, 0x24, 1],
  [0x28, 0x3e, 2],
  [0x3f, 0x42, 1],
  [0x45, 0xc4, 0]
] as const

/**
 * Adds the exported global `fuel`. Each call, each turn of a loop and each 16 bytes of a bulk copy take 1 from it.
 * The module must be trusted, and must import no global.
 */
export function addMetering(wasm: Uint8Array, bounds: Bounds): Uint8Array {
  const reader = new ByteReader(wasm)
  const module = new ByteWriter(2 * wasm.length).bytes(reader.bytes(8))
  let fuel = 0
  while (reader.remaining > 0) {
    const [id, old, made] = [reader.uint8(), reader.prefixedPart(), new ByteWriter()]
    const rest = () => old.bytes(old.remaining)
    if (id === section.memory)
      made.varint(1).uint8(hasMaximum).varint(bounds.initialPages).varint(bounds.pagesMax)
    else if (id === section.global) {
      fuel = old.varint()
      made
        .varint(fuel + 2)
        .bytes(rest())
        .bytes(Uint8Array.of(...mutableI32, ...mutableI32))
    } else if (id === section.export)
      made
        .varint(old.varint() + 1)
        .bytes(rest())
        .string('fuel')
        .uint8(globalKind)
        .varint(fuel)
    else if (id === section.code) {
      const charges = chargesOf(fuel, bounds.stackFloor)
      made.varint(old.varint())
      while (old.remaining > 0) made.lengthPrefixed(meterFunction(old.lengthPrefixed(), charges))
    } else made.bytes(rest())
    module.uint8(id).lengthPrefixed(made.finish())
  }
  return module.finish()
}

/** The code to insert at the start of a function, at the start of a loop, and before a bulk copy. */
type Charges = Record<'call' | 'loop' | 'bulk', Uint8Array>

function chargesOf(fuel: number, stackFloor: number): Charges {
  const length = fuel + 1
  assert(length < 0x80 && stackFloor < 2 ** 20, 'the operands fit their encodings')
  const floor = [(stackFloor & 0x7f) | 0x80, ((stackFloor >> 7) & 0x7f) | 0x80, stackFloor >> 14]
  const trapBelow = (global: number, ...least: number[]) => [
    op.globalGet,
    global,
    op.i32Const,
    ...least,
    op.lessThan,
    op.if,
    noResult,
    op.unreachable,
    op.end
  ]
  const pay = (...amount: number[]) => [
    op.globalGet,
    fuel,
    ...amount,
    op.subtract,
    op.globalSet,
    fuel,
    ...trapBelow(fuel, 0)
  ]
  const payForLength = pay(op.globalGet, length, op.i32Const, 4, op.shiftRight)
  return {
    call: Uint8Array.of(...pay(op.i32Const, 1), ...trapBelow(0, ...floor)),
    loop: Uint8Array.of(...pay(op.i32Const, 1)),
    bulk: Uint8Array.of(op.globalSet, length, ...payForLength, op.globalGet, length)
  }
}

function meterFunction(body: Buffer, charges: Charges): Buffer {
  const [reader, made] = [new ByteReader(body), new ByteWriter(2 * body.length)]
  const position = () => body.length - reader.remaining
  let copied = 0
  const insert = (code: Uint8Array, at: number) => {
    made.bytes(body.subarray(copied, at)).bytes(code)
    copied = at
  }
  // Each group of local variables has a count and a type.
  skipNumbers(reader, 2 * reader.varint())
  insert(charges.call, position())
  while (reader.remaining > 0) {
    const start = position()
    const opcode = reader.uint8()
    skipImmediates(reader, opcode)
    if (opcode === op.loop) insert(charges.loop, position())
    if (opcode === op.prefix && body.readUInt8(start + 1) > prefixed.lastTruncation)
      insert(charges.bulk, start)
  }
  return made.bytes(body.subarray(copied)).finish()
}

function skipImmediates(reader: ByteReader, opcode: number): void {
  if (opcode === op.f32Const) reader.skip(4)
  else if (opcode === op.f64Const) reader.skip(8)
  else if (opcode === op.branchTable) skipNumbers(reader, reader.varint() + 1)
  else if (opcode === op.prefix) {
    const second = reader.uint8()
    if (second === prefixed.memoryCopy) reader.skip(2)
    else if (second === prefixed.memoryFill) reader.skip(1)
    else assert(second <= prefixed.lastTruncation, 'the metering knows each prefixed instruction')
  } else {
    const range = immediates.find((candidate) => opcode <= candidate[1])
    assert(range !== undefined && opcode >= range[0], 'the metering knows each instruction')
    skipNumbers(reader, range[2])
  }
}

function skipNumbers(reader: ByteReader, count: number): void {
  for (let left = count; left > 0; ) if (reader.uint8() < 0x80) left--
}
