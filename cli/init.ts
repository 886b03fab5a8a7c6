import { addCommand, type CliCommand } from './common/command.ts'
import { printable } from './common/format.ts'

export function registerInit(program: CliCommand): void {
  addCommand(program, 'init', {
    summary: 'bootstrap a new cluster from the empty nodes that can reach each other',
    details:
      'Start all nodes first, and run this once against any of them. It is refused if a node belongs to a cluster, or if a seed does not answer. With cluster.expectedNodes, the nodes do this by themselves.',
    examples: ['init']
  }).clusterAction(async ({ client, print }) => {
    const members = await client.init()
    await print({ members }, () => `bootstrapped a cluster of ${printable(members.join(', '))}\n`)
  })
}
