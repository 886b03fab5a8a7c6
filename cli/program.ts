import { Command } from 'commander'
import { packageVersion } from '../server/process/package-root.ts'
import { registerBench } from './bench/bench.ts'
import { registerBucket, registerBuckets } from './buckets.ts'
import { addCommand } from './common/command.ts'
import type { Terminal } from './common/terminal.ts'
import { registerCompletion } from './completion/completion.ts'
import { registerDemo } from './demo/demo.ts'
import { registerDoctor } from './doctor/doctor.ts'
import { registerGet } from './get.ts'
import { registerHints } from './hints.ts'
import { registerKey } from './key.ts'
import { registerNode } from './node/node.ts'
import { registerDelete, registerPut } from './put-delete.ts'
import { registerQuarantine } from './quarantine.ts'
import { registerRepair } from './repair/repair.ts'
import { registerRing } from './ring.ts'
import { registerStart } from './start.ts'
import { registerStatus } from './status/status.ts'

/** Builds the `anneal` command. Parsing throws CommanderError instead of exiting. */
export function createProgram(terminal: Terminal): Command {
  const program = new Command('anneal')
    .description('A replicated key-value store that repairs itself.')
    .version(packageVersion)
    .exitOverride()
    // An option belongs to the command before it, so `repair pause --full` is an error.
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
  registerNode(program, terminal)
  registerKey(program, terminal)
  registerBuckets(program, terminal)
  registerBucket(program, terminal)
  registerRepair(program, terminal)
  registerHints(program, terminal)
  registerQuarantine(program, terminal)
  registerDoctor(program, terminal)
  registerCompletion(program, terminal)
  registerBench(program, terminal)
  for (const command of program.commands) refuseUnknownSubcommands(command)
  registerHelp(program)
  program.addHelpText(
    'after',
    '\nExample:\n  $ anneal demo\n\nExit codes: 0 ok, 1 failed, 2 wrong usage, 3 the cluster is degraded'
  )
  return program
}

/** Replaces Commander's help command, which ignores nested commands and accepts unknown names. */
function registerHelp(program: Command): void {
  addCommand(program, 'help', {
    summary: 'show help for a command',
    examples: ['help repair pause']
  })
    .argument('[command...]', 'a command, optionally with a subcommand')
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

/** Names the valid subcommands. If the parent has an action, Commander treats an unknown one as an argument. */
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
