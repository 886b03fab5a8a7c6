import type { Command } from 'commander'
import { packageVersion } from '../server/process/package-root.ts'
import { addCommand, CliCommand } from './common/command.ts'
import { refuseUnsetVariables } from './common/refuse-unset-variables.ts'
import type { Terminal } from './common/terminal.ts'
import { registerStart } from './start.ts'

/** Builds the `anneal` command. Parsing throws CommanderError instead of exiting. */
export async function createProgram(terminal: Terminal, firstArgument?: string): Promise<Command> {
  const program = new CliCommand(terminal, 'anneal')
    .description('A replicated key-value store that repairs itself.')
    .version(packageVersion)
    .exitOverride()
    // An option belongs to the command before it, so `repair pause --full` is an error.
    .enablePositionalOptions()
    .configureOutput({
      writeOut: (text) => void terminal.out(text),
      writeErr: terminal.err,
      getOutHelpWidth: () => terminal.columns,
      getErrHelpWidth: () => terminal.columns
    })
    .showHelpAfterError('(add --help for usage and an example)')
    .helpCommand(false)
    .hook('preAction', (_program, running) => refuseUnsetVariables(running))
  // A node would keep the other commands in the memory of both its threads.
  const groups =
    firstArgument === 'start'
      ? { 'Commands:': [registerStart] }
      : (await import('./commands.ts')).commandGroups
  for (const [heading, commands] of Object.entries(groups)) {
    program.commandsGroup(heading)
    for (const register of commands) register(program)
  }
  for (const command of program.commands) refuseUnknownSubcommands(command)
  registerHelp(program)
  program.addHelpText(
    'after',
    '\nExample:\n  $ anneal demo\n\nExit codes: 0 ok, 1 failed, 2 wrong usage, 3 the cluster is degraded'
  )
  return program
}

/** Replaces Commander's help command, which ignores nested commands and accepts unknown names. */
function registerHelp(program: CliCommand): void {
  addCommand(program, 'help', {
    summary: 'show help for a command',
    examples: ['help repair pause']
  })
    .argument('[command...]', 'a command, optionally with a subcommand')
    .action((names: readonly string[]) => {
      let command: Command = program
      for (const name of names) {
        const next = command.commands.find((one) => one.name() === name)
        if (next === undefined) program.error(`error: unknown command '${names.join(' ')}'`)
        else command = next
      }
      command.help()
    })
}

/**
 * Makes an unknown subcommand fail with a list of the valid ones. Commander would treat it as an argument of the
 * parent.
 */
function refuseUnknownSubcommands(command: Command): void {
  const names = command.commands.map((one) => one.name())
  if (names.length === 0 || command.registeredArguments.length > 0) return
  command.allowExcessArguments().hook('preAction', (_command, running) => {
    const [unknown] = running.args
    if (running !== command || unknown === undefined) return
    const known = new Intl.ListFormat('en').format(names)
    command.error(`error: '${unknown}' is not a command of '${command.name()}', which has ${known}`)
  })
}
