import { hash } from 'node:crypto'
import { latin1Bytes } from '../../../../core/bytes.ts'
import { formatDouble } from '../../commands/format-double.ts'
import { error, type Protocol, type Reply, status } from '../../reply.ts'
import { pushReply, textField } from '../conversions.ts'
import type { LuaLibrary, LuaStack } from '../lua-stack.ts'

/** Runs a command for a script. Errors: ScriptStopped. */
export type CommandRunner = (words: readonly string[]) => Reply

/** The functions of the table `redis`, for one run of a script. */
export class RedisLibrary {
  /** The protocol in which the script sees replies. */
  protocol: Protocol = 2
  readonly #runCommand: CommandRunner

  readonly functions: LuaLibrary = {
    call: (stack) => this.#call(stack),
    pcall: (stack) => this.#pcall(stack),
    setresp: (stack) => this.#setresp(stack),
    sha1hex,
    status_reply: (stack) => returnReply(stack, status),
    error_reply: (stack) => returnReply(stack, errorWithCode),
    log: () => 0,
    set_repl: () => 0,
    replicate_commands: (stack) => {
      stack.pushBoolean(true)
      return 1
    }
  }

  constructor(runCommand: CommandRunner) {
    this.#runCommand = runCommand
  }

  #call(stack: LuaStack): number {
    this.#pcall(stack)
    const reply = stack.top
    if (stack.typeAt(reply) === 'table' && textField(stack, reply, 'err') !== null) stack.raise()
    return 1
  }

  #pcall(stack: LuaStack): number {
    const words = wordsOf(stack)
    const reply =
      words === null
        ? error('ERR Command arguments must be strings or integers')
        : this.#runCommand(words)
    stack.truncate(0)
    pushReply(stack, reply, this.protocol)
    return 1
  }

  #setresp(stack: LuaStack): number {
    const version = stack.isNumeric(1) ? stack.numberAt(1) : null
    if (version !== 2 && version !== 3) raiseReply(stack, 'ERR RESP version must be 2 or 3.')
    this.protocol = version
    return 0
  }
}

/** Returns the arguments as the words of a command, or null if one of them is neither a string nor a number. */
function wordsOf(stack: LuaStack): string[] | null {
  const words: string[] = []
  for (let index = 1; index <= stack.top; index++) {
    if (!stack.isText(index)) return null
    const isNumber = stack.typeAt(index) === 'number'
    // Adding 0 turns -0 into 0.
    words.push(isNumber ? formatDouble(stack.numberAt(index) + 0) : stack.stringAt(index))
  }
  return words
}

function sha1hex(stack: LuaStack): number {
  if (stack.top !== 1) raiseReply(stack, 'ERR wrong number of arguments')
  const text = stack.isText(1) ? stack.stringAt(1) : ''
  stack.pushString(hash('sha1', latin1Bytes(text)))
  return 1
}

/** Returns to Lua the reply that `replyOf` makes of the only argument. */
function returnReply(stack: LuaStack, replyOf: (text: string) => Reply): number {
  const isValid = stack.top === 1 && stack.typeAt(1) === 'string'
  const reply = isValid
    ? replyOf(stack.stringAt(1))
    : error('ERR wrong number or type of arguments')
  pushReply(stack, reply, 2)
  return 1
}

/** The first of several words is the code of an error. A single word gets the code `ERR`. */
function errorWithCode(text: string): Reply {
  const message = text.replace(/^-/, '')
  return error(message.includes(' ') ? message : `ERR ${message}`)
}

function raiseReply(stack: LuaStack, text: string): never {
  pushReply(stack, error(text), 2)
  return stack.raise()
}
