import { addCommand, type CliCommand } from '../common/command.ts'

export function registerDiscard(node: CliCommand): void {
  addCommand(node, 'discard', {
    summary: 'forget the staged steps',
    details: 'A running change continues; `anneal node cancel` stops it.',
    examples: ['node discard']
  }).clusterAction(async ({ client, print }) => {
    await client.discardChange()
    await print({ staged: [] }, () => 'nothing is staged now\n')
  })
}
