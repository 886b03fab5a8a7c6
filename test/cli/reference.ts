import { Readable } from 'node:stream'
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

/** A table of the commands, and a section with the arguments and options of each, as Markdown. */
export async function commandReference(): Promise<string> {
  const program = await createProgram(blankTerminal)
  const commands = program.commands.filter((command) => command.name() !== 'help')
  const rows = commands.map((one) => [`[\`${one.name()}\`](#anneal-${one.name()})`, one.summary()])
  const sections = commands.flatMap((command) => sectionsOf(command, 'anneal'))
  return [markdownTable(['command', 'purpose'], rows), ...sections].join('\n\n')
}

function sectionsOf(command: Command, parent: string): readonly string[] {
  const name = `${parent} ${command.name()}`
  const usage = [name, ...command.registeredArguments.map(placeholderOf)].join(' ')
  const options = command.options.filter((option) => !option.hidden && !isCommon(option))
  const rows = [
    ...command.registeredArguments.map((argument) => rowOf(placeholderOf(argument), argument)),
    ...options.map((option) => rowOf(option.flags, option))
  ]
  return [
    `### ${name}`,
    `\`${usage}\`: ${command.summary()}.`,
    ...(rows.length === 0
      ? []
      : [markdownTable(['argument or option', 'meaning', 'default'], rows)]),
    ...command.commands.flatMap((sub) => sectionsOf(sub, name))
  ]
}

function rowOf(name: string, input: Argument | Option): readonly string[] {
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
