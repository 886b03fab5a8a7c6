import { Command } from 'commander'
import { packageVersion } from '../server/process/package-root.ts'
import { registerBucket, registerBuckets } from './buckets.ts'
import { addExamples } from './common/options.ts'
import type { Terminal } from './common/terminal.ts'
import { registerCompletion } from './completion/completion.ts'
import { registerDemo } from './demo/demo.ts'
import { registerDoctor } from './doctor/doctor.ts'
import { registerGet } from './get.ts'
import { registerHints } from './hints.ts'
import { registerKey } from './key.ts'
import { registerDelete, registerPut } from './put-delete.ts'
import { registerQuarantine } from './quarantine.ts'
import { registerRepair } from './repair/repair.ts'
import { registerRing } from './ring.ts'
import { registerStart } from './start.ts'
import { registerStatus } from './status/status.ts'

/** The command line of Anneal, for the arguments that are going to be parsed. Parsing throws CommanderError instead of ending the process. */
export async function createProgram(args: readonly string[], terminal: Terminal): Promise<Command> {
  const program = new Command('anneal')
    .description('A replicated key-value store that repairs itself.')
    .version(packageVersion)
    .exitOverride()
    // An option belongs to the command that it stands behind: `repair pause --full` is a mistake, not a full repair.
    .enablePositionalOptions()
    .configureOutput({
      writeOut: (text) => void terminal.out(text),
      writeErr: (text) => terminal.err(text),
      getOutHelpWidth: () => terminal.columns,
      getErrHelpWidth: () => terminal.columns
    })
    .showHelpAfterError('(add --help for usage and an example)')
    .helpCommand(false)
  registerDemo(program, terminal)
  registerStart(program, terminal)
  registerGet(program, terminal)
  registerPut(program, terminal)
  registerDelete(program, terminal)
  registerStatus(program, terminal)
  registerRing(program, terminal)
  registerKey(program, terminal)
  registerBuckets(program, terminal)
  registerBucket(program, terminal)
  registerRepair(program, terminal)
  registerHints(program, terminal)
  registerQuarantine(program, terminal)
  registerDoctor(program, terminal)
  registerCompletion(program, terminal)
  // No other command needs the load generator, least of all a node that runs for months.
  const another = program.commands.find((command) => command.name() === args[0])?.name()
  if (another === undefined || another === 'completion') {
    const { registerBench } = await import('./bench/load.ts')
    registerBench(program, terminal)
  }
  for (const command of program.commands) refuseUnknownSubcommands(command)
  registerHelp(program)
  program.addHelpText(
    'after',
    '\nExample:\n  $ anneal demo\n\nExit codes: 0 ok, 1 failed, 2 wrong usage, 3 the cluster is degraded'
  )
  return program
}

/** Commander has one of its own, which knows nothing of subcommands and answers for any name. */
function registerHelp(program: Command): void {
  const help = program.command('help')
  addExamples(help, 'anneal help repair pause')
  help
    .argument('[command...]', 'a command, and one of its own')
    .summary('show what a command does, and how')
    .description('Show what a command does, and how.')
    .action((names: readonly string[]) => {
      let command = program
      for (const name of names) {
        const next = command.commands.find((one) => one.name() === name)
        if (next === undefined) program.error(`error: unknown command '${names.join(' ')}'`)
        else command = next
      }
      command.help()
    })
}

/** Where a command does something by itself, Commander takes a subcommand that it does not know for an argument. */
function refuseUnknownSubcommands(command: Command): void {
  const names = command.commands.map((one) => one.name())
  if (names.length === 0 || command.registeredArguments.length > 0) return
  command.allowExcessArguments().hook('preAction', (_command, running) => {
    const [unknown] = running.args
    if (running !== command || unknown === undefined) return
    const known = new Intl.ListFormat('en').format(names)
    command.error(`error: '${unknown}' is no command of '${command.name()}', which has ${known}`)
  })
}
