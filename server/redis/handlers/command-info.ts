/** COMMAND and its subcommands, which describe the table of handlers. */

import { distinct } from '../../../core/lists.ts'
import { optionOf } from '../commands/key-command.ts'
import { referencePage } from '../commands/refused.ts'
import { refuseCommand } from '../error-replies.ts'
import { map, type Reply, set, status } from '../reply.ts'
import { type Handler, handlersOf } from './handler.ts'

type Table = ReadonlyMap<string, Handler>

/** The replies with all commands are long, so these commands run alone. */
const define = handlersOf('server', { runsAlone: true })
const namesMax = 1000
const nameBytesMax = 128
/** A command such as CLIENT has no handler of its own, and needs at least a subcommand. */
const containerArity = -2
const noKeys = [0, 0, 0] as const

/** `table` is a function because the table contains these handlers. */
export function commandHandlers(table: () => Table): Handler[] {
  const describeAll: Handler['run'] = (_, args) =>
    requestedNames(table(), args).map((name) => describe(table(), name))
  return [
    define('command', -1, describeAll, {
      note: 'It gives the arity, the keys and whether a command writes.'
    }),
    define('command|info', -2, describeAll),
    define('command|docs', -2, (_, args) => document(table(), args), {
      note: 'It only points to this page.'
    }),
    define('command|count', 2, () => topLevelNames(table()).length),
    define('command|list', -2, (_, args) => {
      if (args.length > 0) refuseCommand('command|list', 'it has no filters')
      return distinct([...topLevelNames(table()), ...table().keys()])
    })
  ]
}

/** Returns the names of all commands, without their subcommands. */
function topLevelNames(table: Table): string[] {
  return distinct([...table.keys()].map((name) => name.replace(/\|.*/, '')))
}

/** Returns the names that a client has given, or all names if it has given none. Errors: ReplyError. */
function requestedNames(table: Table, args: readonly string[]): string[] {
  if (args.length > namesMax || args.some(({ length }) => length > nameBytesMax))
    refuseCommand('command', `it accepts at most ${namesMax} short names`)
  return args.length > 0 ? args.map(optionOf) : topLevelNames(table)
}

function document(table: Table, args: readonly string[]): Reply {
  const page = map(
    Object.entries({ summary: `See ${referencePage}.`, since: '1.0.0', group: 'generic' })
  )
  const known = new Set(topLevelNames(table))
  const names = requestedNames(table, args).filter((name) => known.has(name))
  return map(names.map((name) => [name, page]))
}

/** Returns the entry of COMMAND INFO, or null for an unknown command. */
function describe(table: Table, name: string): Reply {
  const handler = table.get(name)
  const subcommands = [...table.keys().filter((other) => other.startsWith(`${name}|`))]
  if (handler === undefined && subcommands.length === 0) return null
  const flags = handler?.keys ? [status(handler.role === 'read' ? 'readonly' : 'write')] : []
  const [aclCategories, tips, keySpecifications] = [set([]), set([]), set([])]
  return [
    name,
    handler?.arity ?? containerArity,
    set(flags),
    ...(handler?.keys ?? noKeys),
    aclCategories,
    tips,
    keySpecifications,
    subcommands.map((other) => describe(table, other))
  ]
}
