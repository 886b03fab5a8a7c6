import { Readable } from 'node:stream'
import type { Argument, Command } from 'commander'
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

/** A table of the commands, as Markdown. Their options are left to `--help`. */
export async function commandReference(): Promise<string> {
  const program = await createProgram(blankTerminal)
  const rows = program.commands
    .filter((command) => command.name() !== 'help')
    .flatMap((command) => rowsOf(command, command.name()))
  return markdownTable(['command', 'purpose'], rows)
}

/** Returns the usage and the purpose of a command and of its subcommands. */
function rowsOf(command: Command, name: string): string[][] {
  const usage = [name, ...command.registeredArguments.map(placeholderOf)].join(' ')
  return [
    [`\`${usage}\``, command.summary()],
    ...command.commands.flatMap((sub) => rowsOf(sub, `${name} ${sub.name()}`))
  ]
}

function placeholderOf(argument: Argument): string {
  const name = argument.name().toUpperCase() + (argument.variadic ? '...' : '')
  return argument.required ? name : `[${name}]`
}
