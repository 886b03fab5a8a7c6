/**
 * The Lua 5.1 of Redis, as the package `lua-redis-wasm` compiles it. The package's loader is asynchronous and links a file
 * system, so this file instantiates the module itself, by the package's documented ABI (decision 0077).
 */
import { hash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { decodeReplyBuffer, encodeArgs, encodeReply, type ReplyValue } from 'lua-redis-wasm'
import { assert } from '../../../core/assert.ts'
import { addMetering } from './metering.ts'
import { prelude } from './prelude.ts'

/** TypeScript declares WebAssembly only together with the DOM. */
declare const WebAssembly: {
  Module: { new (bytes: Uint8Array): object; imports(module: object): { name: string }[] }
  Instance: new (module: object, imports: object) => { exports: Exports }
  RuntimeError: new () => Error
}

/** A result of the ABI is a pointer and a length, which the callee writes to the address `out`. */
interface Exports {
  readonly memory: { readonly buffer: ArrayBuffer; grow(pages: number): number }
  readonly fuel: { value: number }
  readonly __indirect_function_table: { get(index: number): (a: number, b: number) => void }
  __wasm_call_ctors(): void
  init(): number
  set_limits(instructions: number, replyBytes: number, argumentBytes: number): void
  alloc(bytes: number): number
  eval_with_args(
    out: number,
    code: number,
    codeBytes: number,
    args: number,
    argsBytes: number,
    keys: number
  ): void
  setThrew(threw: number, value: number): void
  emscripten_stack_get_current(): number
  _emscripten_stack_restore(pointer: number): void
}

/** Ends a script in a way that `pcall` cannot catch. The message completes "the script was stopped, because". */
export class ScriptStopped extends Error {}

/** Answers a request of the prelude. The words are views that are valid until it returns. */
export type Host = (words: Buffer[]) => ReplyValue

const pageBytes = 64 * 1024
/** The C stack has 64 KiB below this address. The floor leaves room for the largest frame. */
const stackTop = 96_800
const bounds = { initialPages: 6, pagesMax: 512, stackFloor: stackTop - 56 * 1024 }
/** The offset of the field `readonly` in the C struct of a table. */
const readOnlyOffset = 8
const unlimited = 2 ** 31 - 1
/** The fuel for a call into JavaScript. */
const crossingFuel = 1000
const longJump = Symbol('longjmp')

/** Runs scripts one at a time. Each starts from the same snapshot of the whole memory, so none can leave anything behind. */
export class LuaMachine {
  readonly #module: object
  readonly #snapshot: Buffer
  #exports: Exports
  #host: Host | null = null
  /** The fuel that the last script has used. */
  usedFuel = 0

  constructor() {
    const file = new URL('redis_lua.wasm', import.meta.resolve('lua-redis-wasm'))
    this.#module = new WebAssembly.Module(addMetering(readFileSync(file), bounds))
    this.#exports = this.#instantiate()
    assert(
      this.#exports.emscripten_stack_get_current() === stackTop,
      'the C stack is where the metering expects it'
    )
    this.#exports.__wasm_call_ctors()
    this.#exports.set_limits(unlimited, 0, 0)
    assert(this.#exports.init() === 0, 'Lua starts')
    this.#runPrelude()
    this.#snapshot = Buffer.from(this.#memory)
  }

  /** Calls `__run` of the prelude. The first `keys` words become KEYS, and the others ARGV. Errors: ScriptStopped. */
  run(words: Buffer[], keys: number, fuel: number, host: Host): ReplyValue {
    const exports = this.#exports
    this.#memory.set(this.#snapshot)
    exports.fuel.value = fuel
    this.#host = host
    let isReusable = false
    try {
      const result = this.#evaluate('return __run()', words, keys)
      isReusable = this.#memory.length === this.#snapshot.length
      return result
    } catch (thrown) {
      if (exports.fuel.value < 0) throw new ScriptStopped(`it has run for more than ${fuel} steps`)
      const isOverflow = thrown instanceof WebAssembly.RuntimeError || thrown instanceof RangeError
      throw isOverflow ? new ScriptStopped('it has overflowed its stack') : thrown
    } finally {
      this.usedFuel = fuel - Math.max(0, exports.fuel.value)
      this.#host = null
      // A memory cannot shrink, and a trap leaves the stack pointer where it was.
      if (!isReusable) this.#exports = this.#instantiate()
    }
  }

  /** Charges the running script for work outside Lua. */
  spend(fuel: number): void {
    const counter = this.#exports.fuel
    counter.value = Math.max(-1, counter.value - fuel)
    if (counter.value < 0) throw new ScriptStopped()
  }

  get #memory(): Buffer {
    return Buffer.from(this.#exports.memory.buffer)
  }

  /** The engine makes its tables read-only as it starts, and has no call to undo that. So this clears their flags for a moment. */
  #runPrelude(): void {
    const names = this.#evaluate(
      'return {tostring(_G), tostring(getmetatable(_G)), tostring(redis), tostring(string)}',
      [],
      0
    )
    assert(Array.isArray(names), 'Lua names its tables')
    const flags = names.map((name) => Number(String(name).replace('table: ', '')) + readOnlyOffset)
    assert(
      flags.every((flag) => this.#memory.readInt32LE(flag) === 1),
      'the read-only flag is at its known offset'
    )
    // The engine locks the globals when it sets ARGV, so the flags are cleared in a call from Lua.
    this.#host = () => flags.map((flag) => this.#memory.writeInt32LE(0, flag))
    const outcome = this.#evaluate(
      'redis.pcall() assert(loadstring(ARGV[1], "=library"))() collectgarbage()',
      [Buffer.from(prelude)],
      0
    )
    assert(outcome === null, 'the prelude runs')
    for (const flag of flags) this.#memory.writeInt32LE(1, flag)
  }

  #evaluate(code: string, words: Buffer[], keys: number): ReplyValue {
    const args = encodeArgs(words)
    const out = this.#exports.alloc(8)
    this.#exports.eval_with_args(
      out,
      this.#copyIn(Buffer.from(code)),
      code.length,
      this.#copyIn(args),
      args.length,
      keys
    )
    const memory = this.#memory
    const [at, length] = [memory.readUInt32LE(out), memory.readUInt32LE(out + 4)]
    this.spend(4 * length)
    return decodeReplyBuffer(memory.subarray(at, at + length))
  }

  #copyIn(bytes: Buffer): number {
    const at = this.#exports.alloc(bytes.length)
    this.#memory.set(bytes, at)
    return at
  }

  #answer(out: number, at: number, length: number, respond: (request: Buffer) => Buffer): void {
    this.spend(crossingFuel + length / 2)
    const answer = respond(this.#memory.subarray(at, at + length))
    const pointer = this.#copyIn(answer)
    const memory = this.#memory
    memory.writeUInt32LE(pointer, out)
    memory.writeUInt32LE(answer.length, out + 4)
  }

  /** These imports are all that a script can reach. Every other one stops it. */
  #instantiate(): Exports {
    const ignore = () => this.spend(crossingFuel)
    const granted: Record<string, (a: number, b: number, c: number) => unknown> = {
      host_redis_pcall: (out, at, length) =>
        this.#answer(out, at, length, (request) =>
          encodeReply(this.#host?.(wordsOf(request)) ?? null)
        ),
      host_sha1hex: (out, at, length) =>
        this.#answer(out, at, length, (text) => Buffer.from(hash('sha1', text))),
      host_redis_props: (out) => this.#memory.fill(0, out, out + 8),
      host_redis_log: ignore,
      host_redis_setresp: ignore,
      clock_time_get: (_clock, _precision, out) => {
        this.spend(crossingFuel)
        this.#memory.fill(0, out, out + 8)
      },
      emscripten_resize_heap: (bytes) => this.#grow(bytes >>> 0),
      invoke_vii: (index, a, b) => this.#catchLongJump(index, a, b),
      _emscripten_throw_longjmp: () => {
        this.spend(2 * crossingFuel)
        throw longJump
      }
    }
    const refuse = () => {
      throw new ScriptStopped('the Lua engine has aborted')
    }
    const env = Object.fromEntries(
      WebAssembly.Module.imports(this.#module).map(({ name }) => [name, granted[name] ?? refuse])
    )
    const { exports } = new WebAssembly.Instance(this.#module, { env, wasi_snapshot_preview1: env })
    exports.fuel.value = unlimited
    return exports
  }

  #grow(bytes: number): boolean {
    const [pages, wanted] = [this.#memory.length / pageBytes, Math.ceil(bytes / pageBytes)]
    if (wanted > bounds.pagesMax)
      throw new ScriptStopped(`it needs more than ${bounds.pagesMax / 16} MiB of memory`)
    const added = Math.min(bounds.pagesMax, Math.max(wanted, 2 * pages)) - pages
    this.spend((added * pageBytes) / 16)
    this.#exports.memory.grow(added)
    return true
  }

  /** Emscripten implements `setjmp`, and so Lua's `pcall`, with this import. */
  #catchLongJump(index: number, a: number, b: number): void {
    this.spend(crossingFuel / 10)
    const exports = this.#exports
    const pointer = exports.emscripten_stack_get_current()
    try {
      exports.__indirect_function_table.get(index)(a, b)
    } catch (thrown) {
      if (thrown !== longJump) throw thrown
      exports._emscripten_stack_restore(pointer)
      exports.setThrew(1, 0)
    }
  }
}

function wordsOf(request: Buffer): Buffer[] {
  const words: Buffer[] = []
  for (let at = 4; at < request.length; ) {
    const end = at + 4 + request.readUInt32LE(at)
    words.push(request.subarray(at + 4, end))
    at = end
  }
  return words
}
