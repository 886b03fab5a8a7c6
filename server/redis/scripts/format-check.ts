/**
 * Finds the scripts that could get a wrong integer from the engine's own `format`, which cuts integers off at 32 bits. A
 * time in milliseconds has 41. The prelude replaces `string.format`, but every string also has the engine's function as a
 * method, and the methods of strings are read-only. So such a script is refused before it runs (decision 0077).
 */
import {
  firstConstantOperand,
  functionsOf,
  type LuaConstant,
  type LuaFunction,
  opcodes
} from './lua-bytecode.ts'

/**
 * What an instruction does that concerns `format`.
 *
 * - `definition`: it sets a field `format`, as `function m:format(x)` does.
 * - `method`: it calls a method `format`, and the literals of the call do not show that this is harmless.
 * - `lookup`: it reads a field `format` of anything but the global `string`, or it reads `_G`, which has the engine's `string`.
 */
type FormatUse = 'definition' | 'method' | 'lookup'

/** Whether a compiled script could pass a wide integer to the engine's `format`. Errors: those of `functionsOf`. */
export function mayCutIntegers(chunk: Buffer): boolean {
  const functions = functionsOf(chunk)
  const uses = new Set(functions.flatMap((one) => new FunctionCode(one).formatUses()))
  // In a script without a method of that name the receiver is a string, whose pattern may come from an argument or a key.
  if (uses.has('method') && !uses.has('definition')) return true
  if (!uses.has('method') && !uses.has('lookup')) return false
  return functions.some(({ constants }) => constants.some(isIntegerPattern))
}

/** Also matches a text that ends inside a conversion, because a script can append the rest: `'%0' .. width .. 'd'`. */
function isIntegerPattern(constant: LuaConstant): boolean {
  if (typeof constant !== 'string') return false
  return /%[-+ #.\d]*([diouxX]|$)/.test(constant.replaceAll('%%', ''))
}

/** Whether every integer conversion of the engine prints this value rightly, or rejects it. */
function isNarrow(constant: LuaConstant): boolean {
  if (typeof constant === 'number') return constant >= 0 && constant < 2 ** 31
  return typeof constant === 'string' && /^(\d{1,9}|\D*)$/.test(constant)
}

/** The instructions of one function. `at` is the index of an instruction. */
class FunctionCode {
  readonly #instructions: LuaFunction['instructions']
  readonly #constants: LuaFunction['constants']
  readonly #jumpTargets = new Set<number>()

  constructor({ instructions, constants }: LuaFunction) {
    this.#instructions = instructions
    this.#constants = constants
    for (const [at, { opcode, offset }] of instructions.entries()) {
      if (opcode === opcodes.jump || opcode === opcodes.forLoop)
        this.#jumpTargets.add(at + 1 + offset)
    }
  }

  formatUses(): FormatUse[] {
    return this.#instructions.flatMap(({ opcode, a, b, c, bx }, at): FormatUse[] => {
      if (opcode === opcodes.getGlobal && this.#constants[bx] === '_G') return ['lookup']
      if (opcode === opcodes.setField && this.#operand(at, b) === 'format') return ['definition']
      if (opcode === opcodes.getField && this.#operand(at, c) === 'format')
        return this.#loadedBefore(at, opcodes.getGlobal, b) === 'string' ? [] : ['lookup']
      if (opcode === opcodes.getMethod && this.#operand(at, c) === 'format')
        return this.#hasHarmlessPattern(at, b) || this.#hasNarrowArguments(at, a) ? [] : ['method']
      return []
    })
  }

  /** Whether the receiver of a method is a literal without an integer conversion, as in `('%s:%s'):format(a, b)`. */
  #hasHarmlessPattern(at: number, receiver: number): boolean {
    const pattern = this.#loadedBefore(at, opcodes.loadConstant, receiver)
    return typeof pattern === 'string' && !isIntegerPattern(pattern)
  }

  /** Whether all arguments of a method are narrow literals, as in `pattern:format(7)`. */
  #hasNarrowArguments(at: number, method: number): boolean {
    for (let next = at + 1; ; next++) {
      const instruction = this.#instructions[next]
      if (instruction === undefined) return false
      const { opcode, a, bx } = instruction
      if (opcode === opcodes.call || opcode === opcodes.tailCall) return a === method
      if (opcode !== opcodes.loadConstant || !isNarrow(this.#constants[bx] ?? null)) return false
    }
  }

  /** Returns the value of an operand if it is a literal. In a function with many constants, a literal comes in a register. */
  #operand(at: number, operand: number): LuaConstant | undefined {
    if (operand >= firstConstantOperand) return this.#constants[operand - firstConstantOperand]
    return this.#loadedBefore(at, opcodes.loadConstant, operand)
  }

  /** Returns the constant of the previous instruction, if that has filled the register by this operation on every path. */
  #loadedBefore(at: number, opcode: number, register: number): LuaConstant | undefined {
    const previous = this.#instructions[at - 1]
    if (previous?.opcode !== opcode || previous.a !== register || this.#jumpTargets.has(at))
      return undefined
    return this.#constants[previous.bx]
  }
}
