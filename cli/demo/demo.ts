import { type Command, Option } from 'commander'
import { portMax } from '../../server/config/address.ts'
import { addCommand, type CliCommand } from '../common/command.ts'
import { usageExit } from '../common/exit.ts'
import { directoryName, wholeNumber } from '../common/options.ts'
import type { Terminal } from '../common/terminal.ts'
import { registerDemoCommands } from './commands.ts'
import { keysHelp } from './keyboard.ts'
import { type DemoOptions, defaultHttpPort, defaultRedisPort } from './plan.ts'

export function registerDemo(program: CliCommand): void {
  const port = wholeNumber(1, portMax)
  const command = addCommand(program, 'demo', {
    summary: 'run a whole cluster on this machine',
    details: `Each node is a process. Ctrl-C stops them all. Keys: ${keysHelp}. The subcommands do the same from another terminal.`,
    examples: ['demo', 'demo --nodes 5 --data ./demo-data']
  })
    .option('--nodes <count>', 'the number of nodes', wholeNumber(1, 32), 3)
    .option('--data <dir>', 'keep the data here (default: a temporary directory)', directoryName)
    .option('--http-port <port>', 'the first of consecutive HTTP ports', port, defaultHttpPort)
    .option('--peer-port <port>', 'the first of consecutive peer ports', port, 9801)
    .option(
      '--redis-port <port>',
      `the first of consecutive Redis ports (default: ${defaultRedisPort}; none with another --http-port)`,
      port
    )
    .addOption(
      new Option(
        '--temporary',
        'for tests: run on free ports, print the URLs when ready, and take commands from stdin until it ends'
      ).conflicts(['data', 'httpPort', 'peerPort', 'redisPort'])
    )
    .option(
      '--set <path=value>',
      'with --temporary: a setting of every node; may be repeated',
      (setting: string, earlier: readonly string[] = []) => [...earlier, setting]
    )
    .hook('preAction', (self) => rejectNpmOptions(self, program.terminal))
    .action(async (options: DemoOptions) => {
      if (options.temporary) {
        const { runTemporaryCluster } = await import('./temporary-cluster.ts')
        return runTemporaryCluster(options, program.terminal)
      }
      if (options.set !== undefined)
        throw usageExit('--set needs --temporary: give a demo its settings in ANNEAL_* variables')
      const { runDemo } = await import('./run-demo.ts')
      await runDemo(options, program.terminal)
    })
  registerDemoCommands(command)
}

/**
 * Fails if npm has kept an option for itself, as in `npm start --data=./x`. The demo would otherwise use a temporary
 * directory, and delete data that the user meant to keep.
 */
function rejectNpmOptions(command: Command, { env }: Terminal): void {
  for (const option of command.options) {
    if (env[`npm_config_${option.name().replaceAll('-', '_')}`] === undefined) continue
    const advice = `put -- before the options: npm start -- ${option.long} ...`
    command.error(`error: npm has kept ${option.long} for itself; ${advice}`)
  }
}
