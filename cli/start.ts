import { Option } from 'commander'
import type { ConfigFlags } from '../server/config/config-layers.ts'
import type { ConfigSources } from '../server/config/load-config.ts'
import type { Config } from '../server/config/schema.ts'
import { readSmallFile } from '../server/config/small-file.ts'
import { receiveAssignment, runNodeThread, startOfThread } from '../server/process/node-thread.ts'
import { addCommand, type CliCommand } from './common/command.ts'
import { requireFree } from './common/free-ports.ts'
import type { Terminal } from './common/terminal.ts'
import { runTemporaryNode } from './temporary-node.ts'

export function registerStart(program: CliCommand): void {
  const command = addCommand(program, 'start', {
    summary: 'run one node in the foreground',
    details:
      'Without settings, the node starts a single-node cluster and serves with one copy of each key. If its peer address is not on loopback, it waits for anneal init or cluster.expectedNodes instead.\n\n' +
      'SIGTERM and SIGINT stop the node gracefully. SIGHUP reloads the TLS files, the log level, the seeds, cluster.expectedNodes, and the interval, rate limits and latency target of repair. Flags override ANNEAL_* variables, which override the configuration file.',
    examples: [
      'start',
      'start --id n1 --data ./n1 --seeds 127.0.0.1:9801,127.0.0.1:9802',
      'start --config anneal.yaml --set repair.intervalMs=30000'
    ]
  }).option('--config <file>', 'a YAML configuration file')
  addSettingFlags(command)
    .addOption(
      new Option(
        '--temporary',
        'for tests: run alone on free ports, print the URLs when ready, and delete the data at the end'
      ).conflicts(['config', 'data', 'http', 'peer', 'seeds', 'processes'])
    )
    .action(async (flags: ConfigFlags & { temporary?: true }) => {
      const given = startOfThread()
      if (given === null) {
        const { terminal } = program
        process.exitCode = await (flags.temporary
          ? runTemporaryNode(flags, terminal, start)
          : start(flags, terminal))
        return
      }
      const { runNode } = await import('../server/run-node.ts')
      const { registerDashboard } = await import('../dashboard/routes.ts')
      await runNode(given, registerDashboard)
      // A pending grpc-js connection attempt would keep the thread alive for up to half a minute.
      process.exit()
    })
}

/** Adds the flags that give settings. */
export function addSettingFlags(command: CliCommand): CliCommand {
  return command
    .option('--id <id>', 'the name of this node, unique in the cluster')
    .option('--data <dir>', 'the data directory')
    .option('--http <address>', 'the host:port to listen on for clients')
    .option('--peer <address>', 'the host:port to listen on for other nodes')
    .option('--redis <address>', 'the host:port to listen on for Redis clients (default: off)')
    .option('--seeds <addresses>', 'comma-separated peer addresses of cluster members')
    .option('--zone <zone>', 'the zone of this node; replicas are spread over zones')
    .option('--region <region>', 'the region of this node')
    .option(
      '--processes <number>',
      'the number of processes, or auto for one per core (default: 1)'
    )
    .option('--set <path=value>', 'any other setting but a secret; may be repeated', appendTo, [])
}

export function configSourcesOf(flags: ConfigFlags, { env }: Terminal): ConfigSources {
  return { flags, env, readFile: (path) => readSmallFile(path, 'regularOrPipe') }
}

/** Runs the node in a worker thread, so that the settings can limit its heap. With several processes, it supervises them. */
async function start(flags: ConfigFlags, terminal: Terminal): Promise<number> {
  const assigned = await receiveAssignment()
  if (assigned !== null) return runNodeThread(assigned)
  const { SettingsLoader } = await import('../server/config/settings-loader.ts')
  const { planHost, processNumbers } = await import('../server/supervisor/host-plan.ts')
  const loader = new SettingsLoader(configSourcesOf(flags, terminal))
  const { config } = loader
  const numbers = processNumbers(config)
  if (numbers.length === 1) {
    await requireFreePorts(config, [])
    const alone = { config, settings: loader.inForce(1), assignment: null }
    return runNodeThread(alone, () => loader.reload().inForce(1))
  }
  const assignments = await planHost(config, numbers)
  const nodes = assignments.map((one) => one.config.node)
  await requireFreePorts(config, nodes)
  const { supervise } = await import('../server/supervisor/supervisor.ts')
  return supervise(assignments, loader)
}

/** Checks the ports before a node writes to the data directory. `processes` is empty for a node that runs alone. */
async function requireFreePorts(
  { node, redis }: Config,
  processes: readonly Config['node'][]
): Promise<void> {
  await requireFree(
    [
      [node.http, `HTTP of ${node.id}`],
      ...processes.map(({ id, http }) => [http, `the dedicated HTTP port of ${id}`] as const),
      ...(processes.length > 0 ? processes : [node]).map(
        ({ id, peer }) => [peer, `the peers of ${id}`] as const
      )
    ],
    'free the port, or choose another address with --http or --peer'
  )
  if (redis.listen === null) return
  await requireFree(
    [[redis.listen, `the Redis clients of ${node.id}`]],
    'free the port, or choose another address with --redis'
  )
}

function appendTo(written: string, earlier: readonly string[]): readonly string[] {
  return [...earlier, written]
}
