import type { Command } from 'commander'
import { addCommand, clusterAction } from '../common/command.ts'
import type { Terminal } from '../common/terminal.ts'

export function registerDiscard(node: Command, terminal: Terminal): void {
  const command = addCommand(node, 'discard', {
    summary: 'forget the staged steps',
    details: 'A running change continues; `anneal node cancel` stops it.',
    examples: ['node discard']
  })
  clusterAction(command, terminal, async ({ client, print }) => {
    await client.discardChange()
    await print({ staged: [] }, () => 'nothing is staged now\n')
  })
}
