import { portMax } from '../../server/config/address.ts'
import {
  addCommand,
  type CliCommand,
  type CommandHelp,
  optionsWithParent
} from '../common/command.ts'
import { printable } from '../common/format.ts'
import { wholeNumber } from '../common/options.ts'
import { showJson } from '../common/terminal.ts'
import { controlPath, sendCommand } from './control-socket.ts'
import type { DemoCommand } from './demo-actions.ts'
import { divergedKeys, slowRoundTripMs } from './keyboard.ts'
import { defaultHttpPort } from './plan.ts'

interface Options {
  readonly httpPort: number
  readonly keys: number
  readonly ms: number
  readonly json?: true
}

/** Adds the subcommands of `anneal demo`, which control a running demo. */
export function registerDemoCommands(demo: CliCommand): void {
  const { terminal } = demo
  const port = wholeNumber(1, portMax)
  const add = (kind: DemoCommand['kind'], help: CommandHelp): CliCommand => {
    const command = addCommand(demo, kind, help)
      .option('--http-port <port>', 'the first HTTP port of the demo', port, defaultHttpPort)
      .jsonOption()
    return command.action(async () => {
      const options = optionsWithParent<Options>(command)
      const request = {
        kind,
        node: command.args[0] ?? null,
        keys: options.keys,
        roundTripMs: options.ms
      }
      const result = await sendCommand(controlPath(options.httpPort), request, (line) => {
        if (!options.json) void terminal.out(`${printable(line)}\n`)
      })
      if (options.json) await terminal.out(showJson(result))
    })
  }
  add('add', {
    summary: 'start one more node, which waits to join the cluster',
    details:
      'The node takes the next ports. If you start the demo again with the same --data, count the node in --nodes.',
    examples: ['demo add']
  })
  add('kill', {
    summary: 'kill a node of the running demo with SIGKILL',
    examples: ['demo kill n2']
  }).argument('[node]', 'the node id (default: the last running node)')
  add('revive', {
    summary: 'restart a stopped node with its data',
    examples: ['demo revive n2']
  }).argument('[node]', 'the node id (default: all stopped nodes)')
  add('cut', {
    summary: 'cut a node off from the others, but not from its clients',
    details:
      'The demo passes the traffic between its nodes through a proxy. The nodes themselves have no such switch.',
    examples: ['demo cut n3']
  }).argument('[node]', 'the node id (default: the last running node)')
  add('slow', {
    summary: 'slow the links between a node and the others',
    examples: ['demo slow n3', 'demo slow n3 --ms 1000']
  })
    .argument('[node]', 'the node id (default: the last running node)')
    .option('--ms <count>', 'the added round trip', wholeNumber(1, 60_000), slowRoundTripMs)
  add('heal', { summary: 'end all cuts and delays', examples: ['demo heal'] })
  add('fill', {
    summary: 'write keys to the bucket demo',
    examples: ['demo fill --keys 20000']
  }).option('--keys <count>', 'the number of keys', wholeNumber(1, 1_000_000), 20_000)
  add('diverge', {
    summary: 'make the replicas differ',
    details:
      'The demo writes keys, then rolls one node back to an earlier copy of its data. Background repair is paused until `anneal demo repair`.',
    examples: ['demo diverge', 'demo diverge n2 --keys 20000']
  })
    .argument('[node]', 'the node to roll back (default: the last running node)')
    .option('--keys <count>', 'the number of keys', wholeNumber(1, 100_000), divergedKeys)
  add('repair', {
    summary: 'repair the replicas and resume background repair',
    examples: ['demo repair', 'demo repair --http-port 8901 --json']
  })
}
