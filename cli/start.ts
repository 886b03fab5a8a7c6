import { readFileSync } from 'node:fs'
import type { Command } from 'commander'
import { parseAddress } from '../server/config/address.ts'
import type { ConfigFlags } from '../server/config/sources.ts'
import { requireFree } from './common/free-ports.ts'
import { addExamples } from './common/options.ts'
import type { Terminal } from './common/terminal.ts'

/** `anneal start`: this process becomes a node. */
export function registerStart(program: Command, terminal: Terminal): void {
  const command = program
    .command('start')
    .summary('run one node, in the foreground')
    .description(
      'Run one node, in the foreground. SIGTERM and SIGINT stop it in order.\n\n' +
        'Flags win over ANNEAL_* variables, those over the file, the file over the defaults.'
    )
    .option('--config <file>', 'settings in YAML')
    .option('--id <id>', 'the name of this node, unique in the cluster')
    .option('--data <dir>', 'where the data is kept')
    .option('--http <address>', 'where clients are served, host:port')
    .option('--peer <address>', 'where other nodes are served, host:port')
    .option('--seeds <addresses>', 'peer addresses to find the cluster by, separated by commas')
    .option('--zone <zone>', 'the zone of this node; replicas are spread over zones')
    .option('--region <region>', 'the region of this node')
    .option('--set <path=value>', 'any other setting; may be repeated', appendTo, [])
    .action(async (flags: ConfigFlags) => {
      const { loadConfig } = await import('../server/config/load-config.ts')
      const readFile = (path: string): string => readFileSync(path, 'utf8')
      const config = loadConfig({ flags, env: terminal.env, readFile })
      // Before anything is written into the data directory.
      const { node } = config
      await requireFree(
        [
          { ...parseAddress(node.http), purpose: `HTTP of ${node.id}` },
          { ...parseAddress(node.peer), purpose: `the peers of ${node.id}` }
        ],
        'stop what uses it, or choose another address with --http or --peer'
      )
      const { runNode } = await import('../server/run-node.ts')
      const { registerDashboard } = await import('../dashboard/routes.ts')
      await runNode(config, registerDashboard)
      // What grpc-js dials goes on until the kernel gives up on it: half a minute for a machine that is away.
      process.exit()
    })
  addExamples(
    command,
    'anneal start --id n1 --data ./n1 --seeds 127.0.0.1:9801,127.0.0.1:9802',
    'anneal start --config anneal.yaml --set repair.intervalMs=30000'
  )
}

function appendTo(written: string, earlier: readonly string[]): readonly string[] {
  return [...earlier, written]
}
