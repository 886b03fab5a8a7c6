import type { Command } from 'commander'
import { packageVersion } from '../server/process/package-root.ts'
import { addCommand, CliCommand } from './common/command.ts'
import type { Terminal } from './common/terminal.ts'

type Register = (program: CliCommand) => void

/**
 * The commands, in the order of the help. Each is loaded on demand, because loading all of them takes longer than most
 * commands run.
 */
const commands: Readonly<Record<string, () => Promise<Register>>> = {
  demo: async () => (await import('./demo/demo.ts')).registerDemo,
  start: async () => (await import('./start.ts')).registerStart,
  init: async () => (await import('./init.ts')).registerInit,
  get: async () => (await import('./data/get.ts')).registerGet,
  put: async () => (await import('./data/put.ts')).registerPut,
  patch: async () => (await import('./data/patch.ts')).registerPatch,
  delete: async () => (await import('./data/delete.ts')).registerDelete,
  increment: async () => (await import('./data/increment.ts')).registerIncrement,
  touch: async () => (await import('./data/touch.ts')).registerTouch,
  ls: async () => (await import('./bulk/ls.ts')).registerLs,
  watch: async () => (await import('./data/watch.ts')).registerWatch,
  export: async () => (await import('./bulk/export.ts')).registerExport,
  import: async () => (await import('./bulk/import.ts')).registerImport,
  status: async () => (await import('./status/status.ts')).registerStatus,
  ring: async () => (await import('./ring.ts')).registerRing,
  node: async () => (await import('./node/node.ts')).registerNode,
  key: async () => (await import('./key.ts')).registerKey,
  buckets: async () => (await import('./buckets.ts')).registerBuckets,
  bucket: async () => (await import('./buckets.ts')).registerBucket,
  repair: async () => (await import('./repair/repair.ts')).registerRepair,
  recover: async () => (await import('./recover.ts')).registerRecover,
  hints: async () => (await import('./hints.ts')).registerHints,
  compact: async () => (await import('./compact.ts')).registerCompact,
  quarantine: async () => (await import('./quarantine.ts')).registerQuarantine,
  token: async () => (await import('./token.ts')).registerToken,
  cert: async () => (await import('./cert/cert.ts')).registerCert,
  backup: async () => (await import('./backup/backup.ts')).registerBackup,
  doctor: async () => (await import('./doctor/doctor.ts')).registerDoctor,
  completion: async () => (await import('./completion/completion.ts')).registerCompletion,
  bench: async () => (await import('./bench/bench.ts')).registerBench
}

/** Returns the commands to load. The help and the completion scripts need all of them. */
function commandsFor(firstArgument: string | undefined): (() => Promise<Register>)[] {
  if (firstArgument === '--version') return []
  const named = Object.entries(commands).find(
    ([name]) => name === firstArgument && name !== 'completion'
  )
  return named === undefined ? Object.values(commands) : [named[1]]
}

/** Builds the `anneal` command, or the part that an argument needs. Parsing throws CommanderError instead of exiting. */
export async function createProgram(terminal: Terminal, firstArgument?: string): Promise<Command> {
  const program = new CliCommand(terminal, 'anneal')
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
  const loading = commandsFor(firstArgument).map((load) => load())
  for (const register of await Promise.all(loading)) register(program)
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
