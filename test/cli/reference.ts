import { Readable } from 'node:stream'
import { isDeepStrictEqual } from 'node:util'
import type { Argument, Command, Option } from 'commander'
import type { Terminal } from '../../cli/common/terminal.ts'
import { createProgram } from '../../cli/program.ts'
import { markdownTable } from '../support/markdown-table.ts'

/** A fixed terminal, so that the reference is the same on every machine. */
export const blankTerminal: Terminal = {
  env: {},
  isInteractive: false,
  stdinIsInteractive: false,
  stderrIsInteractive: false,
  columns: 80,
  out: () => Promise.resolve(),
  err: () => {},
  isOutClosed: () => false,
  stdin: () => Readable.from([])
}

/** The page describes `--node` and `--json` once, unless a command gives one of them a meaning of its own. */
function isCommon({ description }: Option): boolean {
  return /^(print one JSON document$|comma-separated nodes to ask)/.test(description)
}

/** The name, the meaning and the default of an argument or an option. */
type Row = readonly [name: string, meaning: string, byDefault: string]

interface CommandEntry {
  /** The words after `anneal`, such as `backup restore`. */
  readonly name: string
  readonly usage: string
  readonly summary: string
  readonly rows: readonly Row[]
}

const columns = ['argument or option', 'meaning', 'default']

/** A table of the commands, a table of the arguments and options that they share, and a section with the others of each, as Markdown. */
export async function commandReference(): Promise<string> {
  const program = await createProgram(blankTerminal)
  const entries = program.commands
    .filter((command) => command.name() !== 'help')
    .flatMap((command) => entriesOf(command, command.name()))
  const usersOf = (row: Row) =>
    entries.filter(({ rows }) => rows.some((other) => isDeepStrictEqual(other, row)))
  const isShared = (row: Row) => usersOf(row).length > 1
  const index = entries.map(({ name, usage, summary, rows }) => [
    rows.length === 0 ? `\`${usage}\`` : `[\`${usage}\`](#anneal-${name.replaceAll(' ', '-')})`,
    summary
  ])
  const shared = entries
    .flatMap((entry) => entry.rows.filter((row) => isShared(row) && usersOf(row)[0] === entry))
    .map((row) => [
      ...row,
      usersOf(row)
        .map(({ name }) => `\`${name}\``)
        .join(', ')
    ])
  return [
    markdownTable(['command', 'purpose'], index),
    '### Shared arguments and options',
    markdownTable([...columns, 'commands'], shared),
    ...entries.flatMap((entry) => sectionOf(entry, isShared))
  ].join('\n\n')
}

/** Returns the entries of a command and of its subcommands. */
function entriesOf(command: Command, name: string): CommandEntry[] {
  const options = command.options.filter((option) => !option.hidden && !isCommon(option))
  const entry = {
    name,
    usage: [name, ...command.registeredArguments.map(placeholderOf)].join(' '),
    summary: command.summary(),
    rows: [
      ...command.registeredArguments.map((argument) => rowOf(placeholderOf(argument), argument)),
      ...options.map((option) => rowOf(option.flags, option))
    ]
  }
  return [entry, ...command.commands.flatMap((sub) => entriesOf(sub, `${name} ${sub.name()}`))]
}

function sectionOf({ name, rows }: CommandEntry, isShared: (row: Row) => boolean): string[] {
  if (rows.length === 0) return []
  const own = rows.filter((row) => !isShared(row))
  const shared = rows.filter(isShared).map(([sharedName]) => sharedName)
  return [
    `### anneal ${name}`,
    ...(shared.length === 0
      ? []
      : [`[Shared](#shared-arguments-and-options): ${shared.join(', ')}`]),
    ...(own.length === 0 ? [] : [markdownTable(columns, own)])
  ]
}

function rowOf(name: string, input: Argument | Option): Row {
  // Help texts name a default themselves if it is not a constant.
  const [, meaning = input.description, statedDefault = ''] =
    /^(.*) \(default: (.*)\)$/.exec(input.description) ?? []
  const choices = input.argChoices?.map((choice) => `\`${choice}\``).join(', ')
  const constant = String(input.defaultValue ?? '')
  const shownDefault =
    input.defaultValueDescription ?? (constant ? `\`${constant}\`` : statedDefault)
  return [`\`${name}\``, choices ? `${meaning}: ${choices}` : meaning, shownDefault]
}

function placeholderOf(argument: Argument): string {
  const name = argument.name().toUpperCase() + (argument.variadic ? '...' : '')
  return argument.required ? name : `[${name}]`
}
