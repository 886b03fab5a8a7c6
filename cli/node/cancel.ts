import { addCommand, type CliCommand } from '../common/command.ts'
import { nodeCommand } from './wording.ts'

export function registerCancel(node: CliCommand): void {
  addCommand(node, 'cancel', {
    summary: 'go back to the members before the running change',
    details:
      'A change that has reached its handover is complete. To undo it, or a cancel, commit a new change.',
    examples: ['node cancel']
  }).clusterAction(async ({ client, options, print }) => {
    const layout = await client.cancelChange()
    await print({ layout }, () =>
      layout === null
        ? 'there is no change to cancel\n'
        : `cancelled: layout ${layout} restores the previous members\nnext: ${nodeCommand('status --watch', options)}\n`
    )
  })
}
