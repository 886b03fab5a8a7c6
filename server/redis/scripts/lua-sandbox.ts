import { randomInt } from 'node:crypto'
import { type LuaEngine, type LuaWasmModule, load, type ReplyValue } from 'lua-redis-wasm'
import { latin1Bytes, latin1Of } from '../../../core/bytes.ts'
import { formatDouble } from '../commands/format-double.ts'
import { error, type Protocol, type Reply } from '../reply.ts'
import { formatInteger, fromLua, toLua } from './conversions.ts'
import { mayCutIntegers } from './format-check.ts'
import { prelude } from './prelude.ts'

const instructionsMax = 10_000_000
/** The engine calls its program `user_script`. The prelude needs another name, or errors would have its line numbers. */
const startPrelude = "return loadstring(redis.pcall('#prelude'), '=library')()"

/** Ends a script, whose changes are then discarded. The message completes "the script was stopped, because". */
export class ScriptStopped extends Error {}

export interface LuaScript {
  /** A byte string, like the keys and the arguments. */
  readonly source: string
  readonly keys: readonly string[]
  readonly args: readonly string[]
  /** Runs a command for the script. Null compiles the script without running it. Errors: ScriptStopped. */
  readonly call: ((words: readonly string[]) => Reply) | null
}

/** One instance of Redis's Lua 5.1 in WebAssembly. It has a fixed memory of 64 MiB, and runs one script at a time. */
export class LuaSandbox {
  /** The engine has trapped in the middle of its work, and must not run another script. */
  isBroken = false
  readonly #engine: LuaEngine
  #script: LuaScript | null = null
  #protocol: Protocol = 2
  /** What a command of the running script has thrown. The engine would turn it into an error that `pcall` catches. */
  #failure: unknown = null

  static async create(): Promise<LuaSandbox> {
    return new LuaSandbox(await load({ limits: { maxFuel: instructionsMax } }))
  }

  private constructor(module: LuaWasmModule) {
    const answer = (words: Buffer[]) => this.#answer(words.map(latin1Of))
    this.#engine = module.create({
      redisCall: answer,
      redisPcall: answer,
      log: () => {},
      onSetResp: (protocol) => {
        this.#protocol = protocol
      }
    })
  }

  /** Returns the reply of the script, which may be its error. Errors: ScriptStopped, and those of `script.call`. */
  run(script: LuaScript): Reply {
    this.#script = script
    this.#protocol = 2
    this.#failure = null
    const result = this.#evaluate(script)
    this.#script = null
    if (this.#failure !== null) throw this.#failure
    if (result instanceof Object && 'err' in result && result.err.includes('fuel limit'))
      throw new ScriptStopped(`it has run more than ${instructionsMax} instructions`)
    return fromLua(result)
  }

  #evaluate({ keys, args }: LuaScript): ReplyValue {
    try {
      return this.#engine.evalWithArgs(startPrelude, keys.map(latin1Bytes), args.map(latin1Bytes))
    } catch (thrown) {
      this.isBroken = true
      throw new ScriptStopped(
        String(thrown).includes('OOM')
          ? 'it needs more than 64 MiB of memory'
          : 'it has overflowed its stack'
      )
    }
  }

  /** Answers a command of the script, or a request of the prelude, whose name starts with `#`. */
  #answer(words: readonly string[]): ReplyValue {
    const { source = '', call = null } = this.#script ?? {}
    const [name, packed = '', ...format] = words
    if (name === '#prelude') return latin1Bytes(prelude)
    if (name === '#script') return [latin1Bytes(source), randomInt(2 ** 31), Number(call !== null)]
    if (name === '#check') return Number(this.#checkFormats(latin1Bytes(packed)))
    if (name === '#double') return latin1Bytes(formatDouble(latin1Bytes(packed).readDoubleLE()))
    // A script can send this request too, and a long width would allocate outside the engine.
    if (name === '#integer' && format.every(({ length }) => length <= 5))
      return latin1Bytes(formatInteger(latin1Bytes(packed).readDoubleLE(), format))
    try {
      if (this.#failure === null && call !== null) return toLua(call(words), this.#protocol)
    } catch (thrown) {
      this.#failure = thrown
    }
    return toLua(error('ERR the script was stopped'), 2)
  }

  /** Stops the script and returns false if the compiled code could cut an integer off. */
  #checkFormats(chunk: Buffer): boolean {
    if (!mayCutIntegers(chunk)) return true
    this.#failure ??= new ScriptStopped(
      'it may use the method format of a string, which cuts integers off at 32 bits: write string.format(pattern, ...) instead of pattern:format(...)'
    )
    return false
  }
}
