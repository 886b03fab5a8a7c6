import type { ConfigFlags } from '../server/config/config-layers.ts'
import type { Config } from '../server/config/schema.ts'
import { readSmallFile } from '../server/config/small-file.ts'
import { configOfThread, receiveAssignment, runNodeThread } from '../server/process/node-thread.ts'
import { addCommand, type CliCommand } from './common/command.ts'
import { requireFree } from './common/free-ports.ts'
import type { Terminal } from './common/terminal.ts'

export function registerStart(program: CliCommand): void {
  addCommand(program, 'start', {
    summary: 'run one node in the foreground',
    details:
      'Without settings, the node founds a cluster of its own and serves with one copy of each key.\n\n' +
      'SIGTERM and SIGINT stop the node gracefully. Flags override ANNEAL_* variables, which override the configuration file.',
    examples: [
      'start',
      'start --id n1 --data ./n1 --seeds 127.0.0.1:9801,127.0.0.1:9802',
      'start --config anneal.yaml --set repair.intervalMs=30000'
    ]
  })
    .option('--config <file>', 'a YAML configuration file')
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
    .option('--set <path=value>', 'any other setting; may be repeated', appendTo, [])
    .action(async (flags: ConfigFlags) => {
      const config = configOfThread()
      if (config === null) {
        process.exitCode = await start(flags, program.terminal)
        return
      }
      const { runNode } = await import('../server/run-node.ts')
      const { registerDashboard } = await import('../dashboard/routes.ts')
      await runNode(config, registerDashboard)
      // A pending grpc-js connection attempt would keep the thread alive for up to half a minute.
      process.exit()
    })
}

/** Runs the node in a worker thread, so that the settings can limit its heap. With several processes, it supervises them. */
async function start(flags: ConfigFlags, terminal: Terminal): Promise<number> {
  const assignment = await receiveAssignment()
  if (assignment !== null) return runNodeThread(assignment.config, assignment)
  const { loadConfig } = await import('../server/config/load-config.ts')
  const { planHost, processNumbers } = await import('../server/supervisor/host-plan.ts')
  const readFile = (path: string): string => readSmallFile(path, 'regularOrPipe')
  const config = loadConfig({ flags, env: terminal.env, readFile })
  const numbers = processNumbers(config)
  if (numbers.length === 1) {
    await requireFreePorts(config, [])
    return runNodeThread(config)
  }
  const assignments = await planHost(config, numbers)
  const nodes = assignments.map((one) => one.config.node)
  await requireFreePorts(config, nodes)
  const { supervise } = await import('../server/supervisor/supervisor.ts')
  return supervise(assignments)
}

/** Checks the ports before a node writes to the data directory. `processes` is empty for a node that runs alone. */
async function requireFreePorts(
  { node, redis }: Config,
  processes: readonly Config['node'][]
): Promise<void> {
  await requireFree(
    [
      [node.http, `HTTP of ${node.id}`],
      ...processes.map(({ id, http }) => [http, `the own HTTP port of ${id}`] as const),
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
