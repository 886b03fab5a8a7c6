import {
  beforeZeroByte,
  fail,
  failArity,
  fitsArity,
  type KeyCommand
} from '../commands/key-command.ts'
import { refusals } from '../commands/refused.ts'
import { keyCommands } from '../commands/table.ts'
import { refuseCommand } from '../error-replies.ts'
import { clientHandlers } from './client.ts'
import type { Handler } from './handler.ts'
import { keyspaceHandlers } from './keyspace.ts'
import { scriptHandlers } from './scripts.ts'
import { sentinelHandlers } from './sentinel.ts'
import { commandHandlers, serverHandlers } from './server-info.ts'
import { severalKeysHandlers } from './several-keys.ts'
import { transactionHandlers } from './transactions.ts'

/** Every command that works, by its name. A later entry replaces an earlier one. */
export const handlers: ReadonlyMap<string, Handler> = new Map(
  [
    ...keyCommands.values().map(sendToProposer),
    ...severalKeysHandlers,
    ...keyspaceHandlers,
    ...scriptHandlers,
    ...transactionHandlers(findHandler),
    ...clientHandlers,
    ...serverHandlers,
    ...commandHandlers(() => handlers),
    ...sentinelHandlers
  ].map((handler) => [handler.name, handler])
)

const withSubcommands = new Set(handlers.keys().flatMap((name) => name.split('|').slice(0, -1)))
const quotedBytesMax = 128

function sendToProposer({ name, arity, group, isReadOnly, note }: KeyCommand): Handler {
  const run: Handler['run'] = (call, args) => call.onKey(args[0] ?? '', [name, ...args])
  return { name, arity, group, note, role: isReadOnly ? 'read' : 'write', keys: [1, 1, 1], run }
}

/** Errors: ReplyError if the command is unknown or refused, or has the wrong number of words. */
export function findHandler(words: readonly string[]): Handler {
  const [given = '', second] = words
  const first = given.toLowerCase()
  const isContainer = withSubcommands.has(first)
  const name = isContainer && second !== undefined ? `${first}|${second.toLowerCase()}` : first
  const handler = first.includes('|') ? undefined : handlers.get(name)
  if (handler !== undefined)
    return fitsArity(handler.arity, words.length) ? handler : failArity(name)
  const reason = refusals.get(name)
  if (reason !== undefined) refuseCommand(name, reason)
  if (!isContainer) failUnknown(given, words.slice(1))
  if (second === undefined) failArity(first)
  fail(
    `unknown subcommand '${beforeZeroByte(second).slice(0, quotedBytesMax)}'. Try ${first.toUpperCase()} HELP.`
  )
}

function failUnknown(name: string, args: readonly string[]): never {
  let quoted = ''
  for (const arg of args) {
    if (quoted.length >= quotedBytesMax) break
    quoted += `'${beforeZeroByte(arg).slice(0, quotedBytesMax - quoted.length)}' `
  }
  fail(
    `unknown command '${beforeZeroByte(name).slice(0, quotedBytesMax)}', with args beginning with: ${quoted}`
  )
}
