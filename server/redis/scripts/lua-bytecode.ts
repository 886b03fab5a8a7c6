/** Reads what `string.dump` makes of a function: the binary chunk of Lua 5.1, as a little-endian build of 32 bits writes it. */

/** The operations that `format-check.ts` looks at, with their numbers in `lopcodes.h`. */
export const opcodes = {
  loadConstant: 1,
  getGlobal: 5,
  getField: 6,
  setField: 9,
  getMethod: 11,
  jump: 22,
  call: 28,
  tailCall: 29,
  forLoop: 31
} as const

/** An instruction uses either the operands `b` and `c`, or `bx`, or `offset`. They share their bits. */
interface Instruction {
  readonly opcode: number
  readonly a: number
  readonly b: number
  readonly c: number
  readonly bx: number
  /** The distance of a jump, counted from the next instruction. */
  readonly offset: number
}

/** A text is a byte string. */
export type LuaConstant = string | number | boolean | null

export interface LuaFunction {
  readonly instructions: readonly Instruction[]
  readonly constants: readonly LuaConstant[]
}

/** An operand `b` or `c` from this number on names a constant, and a smaller one names a register. */
export const firstConstantOperand = 256

const headerBytes = 12
/** Two line numbers, the numbers of upvalues and parameters, the flag for `...`, and the size of the stack. */
const signatureBytes = 12
const offsetBias = 2 ** 17 - 1
const constantTags = { nil: 0, boolean: 1, number: 3 }

/** Returns the dumped function and all functions inside it. Errors: RangeError if the bytes are not such a chunk. */
export function functionsOf(chunk: Buffer): LuaFunction[] {
  const reader = new ChunkReader(chunk)
  reader.take(headerBytes)
  return reader.functions()
}

class ChunkReader {
  #rest: Buffer

  constructor(chunk: Buffer) {
    this.#rest = chunk
  }

  take(length: number): Buffer {
    if (length > this.#rest.length) throw new RangeError('the Lua chunk is incomplete')
    const taken = this.#rest.subarray(0, length)
    this.#rest = this.#rest.subarray(length)
    return taken
  }

  functions(): LuaFunction[] {
    this.#text() // The name of the source.
    this.take(signatureBytes)
    const instructions = this.#list(() => decodeInstruction(this.#integer()))
    const constants = this.#list(() => this.#constant())
    const inner = this.#list(() => this.functions())
    this.#list(() => this.#integer()) // The line of each instruction.
    this.#list(() => [this.#text(), this.#integer(), this.#integer()]) // The local variables.
    this.#list(() => this.#text()) // The names of the upvalues.
    return [{ instructions, constants }, ...inner.flat()]
  }

  #list<T>(readItem: () => T): T[] {
    const items: T[] = []
    for (let left = this.#integer(); left > 0; left--) items.push(readItem())
    return items
  }

  #constant(): LuaConstant {
    const tag = this.take(1).readUInt8()
    if (tag === constantTags.nil) return null
    if (tag === constantTags.boolean) return this.take(1).readUInt8() !== 0
    return tag === constantTags.number ? this.take(8).readDoubleLE() : this.#text()
  }

  /** A text is stored with a zero byte at its end. */
  #text(): string {
    return this.take(this.#integer()).toString('latin1').slice(0, -1)
  }

  #integer(): number {
    return this.take(4).readUInt32LE()
  }
}

/** From the lowest bit on, a word has 6 bits for the operation, 8 for `a`, 9 for `c` and 9 for `b`. */
function decodeInstruction(word: number): Instruction {
  const bx = word >>> 14
  return {
    opcode: word & 0x3f,
    a: (word >>> 6) & 0xff,
    b: word >>> 23,
    c: bx & 0x1ff,
    bx,
    offset: bx - offsetBias
  }
}
