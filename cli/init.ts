import type { Command } from 'commander'
import { addCommand, clusterAction } from './common/command.ts'
import { printable } from './common/format.ts'
import type { Terminal } from './common/terminal.ts'

export function registerInit(program: Command, terminal: Terminal): void {
  const command = addCommand(program, 'init', {
    summary: 'found a cluster from the empty nodes that have met',
    details:
      'Start all nodes first, and run this once against any of them. It is refused if a node belongs to a cluster, or if a seed does not answer. With cluster.expectedNodes, the nodes do this by themselves.',
    examples: ['init']
  })
  clusterAction(command, terminal, async ({ client, print }) => {
    const members = await client.init()
    await print({ members }, () => `founded a cluster of ${printable(members.join(', '))}\n`)
  })
}
