import { addCommand, type CliCommand } from '../common/command.ts'
import { registerCommit } from './commit.ts'
import { registerPlan } from './plan.ts'
import { registerStaging } from './stage.ts'
import { registerNodeStatus } from './status.ts'
import { nodeCommand } from './wording.ts'

export function registerNode(program: CliCommand): void {
  const node = addCommand(program, 'node', {
    summary: 'add, remove or replace members',
    details:
      'Stage one or more steps, check the plan, and commit them as one change. The cluster serves requests throughout. All nodes share the staged steps.\n\n' +
      'The name of a host means all its processes. n1.2 means only the second process of the host n1, and n1.1 only the first.',
    examples: ['node join n4 n5', 'node plan', 'node commit', 'node status --watch']
  }).helpCommand(false)
  registerStaging(node)
  registerPlan(node)
  registerCommit(node)
  addCommand(node, 'discard', {
    summary: 'discard the staged steps',
    details: 'A running change continues; `anneal node cancel` stops it.',
    examples: ['node discard']
  }).clusterAction(async ({ client, print }) => {
    await client.discardChange()
    await print({ staged: [] }, () => 'nothing is staged now\n')
  })
  registerNodeStatus(node)
  addCommand(node, 'cancel', {
    summary: 'roll back the running membership change',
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
