import { beforeZeroByte, fail, failArity, fitsArity } from '../commands/key-command.ts'
import { refusals } from '../commands/refused.ts'
import { keyCommands } from '../commands/table.ts'
import { refuseCommand } from '../error-replies.ts'
import { clientHandlers } from './client.ts'
import { commandHandlers } from './command-info.ts'
import type { Handler } from './handler.ts'
import { keyspaceHandlers } from './keyspace.ts'
import { scriptHandlers } from './scripts.ts'
import { sentinelHandlers } from './sentinel.ts'
import { serverHandlers } from './server-info.ts'
import { severalKeysHandlers } from './several-keys.ts'
import { transactionHandlers } from './transactions.ts'

/** Every command that works, by its name. A later entry replaces an earlier one. */
export const handlers: ReadonlyMap<string, Handler> = new Map(
  [
    ...keyCommands.values().map(
      ({ name, arity, group, isReadOnly, note }): Handler => ({
        name,
        arity,
        group,
        note,
        role: isReadOnly ? 'read' : 'write',
        keys: [1, 1, 1],
        run: (call, args) => call.onKey(args[0] ?? '', [name, ...args])
      })
    ),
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

/** Returns the name of a command that works or is refused, such as `client|tracking`. Returns null for any other text. */
export function knownNameOf(words: readonly string[]): string | null {
  const [first = '', second] = words.slice(0, 2).map((word) => word.toLowerCase())
  const names = [`${first}|${second}`, first]
  return names.find((name) => handlers.has(name) || refusals.has(name)) ?? null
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
  if (!isContainer) {
    let quoted = ''
    for (const arg of words.slice(1)) {
      if (quoted.length >= quotedBytesMax) break
      quoted += `'${beforeZeroByte(arg).slice(0, quotedBytesMax - quoted.length)}' `
    }
    fail(
      `unknown command '${beforeZeroByte(given).slice(0, quotedBytesMax)}', with args beginning with: ${quoted}`
    )
  }
  if (second === undefined) failArity(first)
  fail(
    `unknown subcommand '${beforeZeroByte(second).slice(0, quotedBytesMax)}'. Try ${first.toUpperCase()} HELP.`
  )
}
