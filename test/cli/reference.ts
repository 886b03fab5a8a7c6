import type { Command } from 'commander'
import type { Terminal } from '../../cli/common/terminal.ts'
import { createProgram } from '../../cli/program.ts'

/** Nothing of the machine may show in the reference, or it would differ from one to the next. */
export const blankTerminal: Terminal = {
  env: {},
  isInteractive: false,
  stdinIsInteractive: false,
  columns: 80,
  out: () => Promise.resolve(),
  err: () => {},
  readStdin: () => Promise.resolve(new Uint8Array())
}

/** Described on the page about benchmarks, with what the figures mean. */
const describedElsewhere = new Set(['bench', 'help'])

/** The help of the program and of every command, as Markdown. */
export async function commandReference(): Promise<string> {
  const program = createProgram(blankTerminal)
  const commands = program.commands.filter((command) => !describedElsewhere.has(command.name()))
  return [helpBlock(program), ...commands.flatMap((command) => sectionsOf(command))].join('\n\n')
}

function sectionsOf(command: Command, parent = 'anneal', heading = '##'): readonly string[] {
  const name = `${parent} ${command.name()}`
  const own = `${heading} ${name}\n\n${helpBlock(command)}`
  return [own, ...command.commands.flatMap((sub) => sectionsOf(sub, name, `${heading}#`))]
}

function helpBlock(command: Command): string {
  const parts: string[] = []
  command.configureOutput({ writeOut: (text) => parts.push(text) })
  command.outputHelp()
  return `\`\`\`text\n${parts.join('').trim()}\n\`\`\``
}
