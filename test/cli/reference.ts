import { Readable } from 'node:stream'
import type { Argument, Command } from 'commander'
import type { Terminal } from '../../cli/common/terminal.ts'
import { createProgram } from '../../cli/program.ts'

/** A fixed terminal, so that the reference is the same on every machine. */
export const blankTerminal: Terminal = {
  env: {},
  isInteractive: false,
  stdinIsInteractive: false,
  columns: 80,
  out: () => Promise.resolve(),
  err: () => {},
  isOutClosed: () => false,
  stdin: () => Readable.from([])
}

/** The page describes these options once. */
const commonOptions = new Set(['--node', '--json'])

/** The table of all commands with their arguments and options, as Markdown. */
export async function commandReference(): Promise<string> {
  const program = await createProgram(blankTerminal)
  const commands = program.commands.filter((command) => command.name() !== 'help')
  const head = ['| command | purpose | options |', '| --- | --- | --- |']
  return [...head, ...commands.flatMap((command) => rowsOf(command, []))].join('\n')
}

function rowsOf(command: Command, parents: readonly string[]): readonly string[] {
  const path = [...parents, command.name()]
  const usage = [...path, ...command.registeredArguments.map(placeholderOf)].join(' ')
  const options = command.options
    .filter(({ long = '', hidden }) => !hidden && !commonOptions.has(long))
    .map(({ long }) => `\`${long}\``)
  const own = `| \`${usage}\` | ${command.summary()} | ${options.join(', ')} |`
  return [own, ...command.commands.flatMap((sub) => rowsOf(sub, path))]
}

function placeholderOf(argument: Argument): string {
  const name = argument.name().toUpperCase() + (argument.variadic ? '...' : '')
  return argument.required ? name : `[${name}]`
}
