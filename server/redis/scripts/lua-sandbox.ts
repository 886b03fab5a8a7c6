import { randomInt } from 'node:crypto'
import { assert } from '../../../core/assert.ts'
import { error, type Reply } from '../reply.ts'
import { replyAt, textField } from './conversions.ts'
import { bit } from './libraries/bit.ts'
import { Cjson } from './libraries/cjson.ts'
import { cmsgpack } from './libraries/cmsgpack.ts'
import { format, tonumber } from './libraries/integers.ts'
import { type CommandRunner, RedisLibrary } from './libraries/redis.ts'
import { struct } from './libraries/struct.ts'
import { type LuaModule, loadLua, nullPointer, type Pointer } from './lua-api.ts'
import { type HostFunction, type LuaLibrary, LuaStack } from './lua-stack.ts'
import { prelude } from './prelude.ts'
import { ScriptStopped } from './script-job.ts'

const memoryMibMax = 64
const instructionsMax = 10_000_000
const instructionsPerHook = 1000
/** `LUA_MASKCOUNT`: Lua calls the hook after a number of instructions. */
const countMask = 8
const firstUpvalueIndex = -10_003

export interface LuaScript {
  /** A byte string, like the keys and the arguments. */
  readonly source: string
  readonly keys: readonly string[]
  readonly args: readonly string[]
  /** Runs a command for the script. Null compiles the script without running it. */
  readonly call: CommandRunner | null
}

/** One instance of Lua 5.1 in WebAssembly. It runs one script at a time, each in a new `lua_State`. */
export class LuaSandbox {
  /** An exception has interrupted Lua in the middle of its work, so the instance must not run another script. */
  isBroken = false
  readonly #lua: LuaModule
  readonly #allocator: Pointer
  readonly #hook: Pointer
  /** The C function behind every host function. Its upvalue is a position in `#functions`. */
  readonly #dispatcher: Pointer
  #functions: HostFunction[] = []
  #usedBytes = 0
  #instructions = 0

  static async create(): Promise<LuaSandbox> {
    return new LuaSandbox(await loadLua())
  }

  private constructor(lua: LuaModule) {
    this.#lua = lua
    this.#allocator = lua.module.addFunction(
      (_userData, block, oldBytes, newBytes) => this.#allocate(block, oldBytes, newBytes),
      'iiiii'
    )
    this.#hook = lua.module.addFunction((state) => this.#countInstructions(state), 'vii')
    this.#dispatcher = lua.module.addFunction((state) => this.#dispatch(state), 'ii')
  }

  /** Returns the reply of the script, which may be its error. Errors: ScriptStopped, and those of `script.call`. */
  run(script: LuaScript): Reply {
    this.#instructions = 0
    let reply: Reply
    try {
      const state = this.#lua.lua_newstate(this.#allocator, nullPointer)
      reply = this.#evaluate(state, script)
      this.#lua.lua_close(state)
    } catch (thrown) {
      this.isBroken = true
      throw thrown instanceof RangeError ? stackOverflow() : thrown
    } finally {
      this.#functions = []
    }
    if (this.#instructions > instructionsMax)
      throw new ScriptStopped(`it has run more than ${instructionsMax} instructions`)
    return reply
  }

  #evaluate(state: Pointer, { source, keys, args, call }: LuaScript): Reply {
    // Lua does not verify bytecode, which starts with this character.
    if (source.startsWith('\x1b')) return compileError('user_script: bytecode is not allowed')
    const stack = new LuaStack(this.#lua, state)
    this.#openStandardLibraries(state)
    stack.saveOriginals()
    const script = stack.pushCompiled(source, '@user_script')
    if (stack.typeAt(script) !== 'function') return compileError(stack.stringAt(script))
    if (call === null) return null

    const redis = new RedisLibrary(call)
    stack.pushCompiled(prelude, '=prelude')
    stack.pushCopy(script)
    this.#pushLibraries(stack, redis)
    stack.pushNull()
    stack.pushList(keys, (key) => stack.pushString(key))
    stack.pushList(args, (arg) => stack.pushString(arg))
    stack.pushNumber(randomInt(2 ** 31))
    stack.call(6, 0)

    this.#pushFunction(stack, describeError)
    const errorHandler = stack.top
    stack.pushCopy(script)
    this.#lua.lua_sethook(state, this.#hook, countMask, instructionsPerHook)
    const hasFailed = this.#lua.lua_pcall(state, 0, 1, errorHandler) !== 0
    if (hasFailed) return error(stack.stringAt(stack.top))
    return replyAt(stack, stack.top, redis.protocol)
  }

  /** The libraries `io`, `package` and `debug` are never opened. The prelude removes the unsafe parts of the others. */
  #openStandardLibraries(state: Pointer): void {
    this.#lua.luaopen_base(state)
    this.#lua.luaopen_math(state)
    this.#lua.luaopen_os(state)
    this.#lua.luaopen_string(state)
    this.#lua.luaopen_table(state)
  }

  /** Pushes a table of the libraries that are written in TypeScript. The prelude installs them. */
  #pushLibraries(stack: LuaStack, redis: RedisLibrary): void {
    const newCjson: HostFunction = (caller) => {
      this.#pushLibrary(caller, new Cjson().functions)
      return 1
    }
    const base = { format, tonumber, newCjson }
    const libraries = { base, bit, cmsgpack, redis: redis.functions, struct }
    const table = stack.pushTable()
    for (const [name, library] of Object.entries(libraries)) {
      stack.pushString(name)
      this.#pushLibrary(stack, library)
      stack.setEntry(table)
    }
  }

  #pushLibrary(stack: LuaStack, library: LuaLibrary): void {
    const table = stack.pushTable()
    for (const [name, hostFunction] of Object.entries(library)) {
      stack.pushString(name)
      this.#pushFunction(stack, hostFunction)
      stack.setEntry(table)
    }
  }

  #pushFunction(stack: LuaStack, hostFunction: HostFunction): void {
    stack.pushClosure(this.#dispatcher, this.#functions.length)
    this.#functions.push(hostFunction)
  }

  #dispatch(state: Pointer): number {
    const hostFunction = this.#functions[this.#lua.lua_tonumber(state, firstUpvalueIndex)]
    assert(hostFunction !== undefined, 'a script has only the functions of its own state')
    return hostFunction(new LuaStack(this.#lua, state))
  }

  /** Implements `lua_Alloc`. It throws at the limit, because `pcall` would catch the error of a failed allocation. */
  #allocate(block: Pointer, oldBytes: number, newBytes: number): Pointer {
    // WebAssembly passes an unsigned size as a signed integer.
    this.#usedBytes += (newBytes >>> 0) - oldBytes
    if (this.#usedBytes > memoryMibMax * 2 ** 20)
      throw new ScriptStopped(`it needs more than ${memoryMibMax} MiB of memory`)
    const { module } = this.#lua
    if (newBytes !== 0)
      return module.ccall('realloc', 'number', ['number', 'number'], [block, newBytes])
    module.ccall('free', null, ['number'], [block])
    return nullPointer
  }

  /** Raises an ordinary error at the limit, which leaves the instance usable. `run` stops a script that has caught it. */
  #countInstructions(state: Pointer): void {
    this.#instructions += instructionsPerHook
    if (this.#instructions <= instructionsMax) return
    const stack = new LuaStack(this.#lua, state)
    stack.pushString('too many instructions')
    stack.raise()
  }
}

/** Turns an error that the script has not caught into the text of its reply. Lua calls it before it unwinds the stack. */
function describeError(stack: LuaStack): number {
  const text = errorTextAt(stack, 1)
  if (text === 'ERR C stack overflow') throw stackOverflow()
  stack.pushString(`${text} script: on @user_script:${failedLine(stack)}.`)
  return 1
}

function errorTextAt(stack: LuaStack, index: number): string {
  if (stack.isText(index)) return `ERR ${stack.stringAt(index)}`
  const type = stack.typeAt(index)
  if (type === 'table') return textField(stack, index, 'err') ?? 'ERR unknown error'
  return `ERR ${type === 'boolean' ? stack.booleanAt(index) : type}`
}

/** Finds the script's innermost line among the running functions. A tail call can have removed it. */
function failedLine(stack: LuaStack): string {
  const levelsMax = 8
  for (let level = 1; level <= levelsMax; level++) {
    const line = /^user_script:(\d+)/.exec(stack.positionAt(level))?.[1]
    if (line !== undefined) return line
  }
  return '?'
}

function compileError(problem: string): Reply {
  return error(`ERR Error compiling script (new function): ${problem}`)
}

function stackOverflow(): ScriptStopped {
  return new ScriptStopped('it has overflowed its stack')
}
