import type { Command } from 'commander'
import { parseAddress } from '../server/config/address.ts'
import type { ConfigFlags } from '../server/config/flags-environment-yaml.ts'
import { readSmallFile } from '../server/config/small-file.ts'
import { configOfThread, runNodeThread } from '../server/process/node-thread.ts'
import { addCommand } from './common/command.ts'
import { requireFree } from './common/free-ports.ts'
import type { Terminal } from './common/terminal.ts'

export function registerStart(program: Command, terminal: Terminal): void {
  addCommand(program, 'start', {
    summary: 'run one node in the foreground',
    details:
      'SIGTERM and SIGINT stop the node gracefully. Flags override ANNEAL_* variables, which override the configuration file.',
    examples: [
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
    .option('--set <path=value>', 'any other setting; may be repeated', appendTo, [])
    .action(async (flags: ConfigFlags) => {
      const config = configOfThread()
      if (config === null) return startThread(flags, terminal)
      const { runNode } = await import('../server/run-node.ts')
      const { registerDashboard } = await import('../dashboard/routes.ts')
      await runNode(config, registerDashboard)
      // A pending grpc-js connection attempt would keep the thread alive for up to half a minute.
      process.exit()
    })
}

/** Reads the settings and runs the node in a thread of its own, whose heap they size. */
async function startThread(flags: ConfigFlags, terminal: Terminal): Promise<void> {
  const { loadConfig } = await import('../server/config/load-config.ts')
  const readFile = (path: string): string => readSmallFile(path, 'regularOrPipe')
  const config = loadConfig({ flags, env: terminal.env, readFile })
  // Check the ports before the node writes to the data directory.
  const { node, redis } = config
  await requireFree(
    [
      { ...parseAddress(node.http), purpose: `HTTP of ${node.id}` },
      { ...parseAddress(node.peer), purpose: `the peers of ${node.id}` }
    ],
    'free the port, or choose another address with --http or --peer'
  )
  if (redis.listen !== null) {
    const wanted = { ...parseAddress(redis.listen), purpose: `the Redis clients of ${node.id}` }
    await requireFree([wanted], 'free the port, or choose another address with --redis')
  }
  process.exitCode = await runNodeThread(config)
}

function appendTo(written: string, earlier: readonly string[]): readonly string[] {
  return [...earlier, written]
}
