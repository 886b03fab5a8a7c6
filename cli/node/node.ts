import { addCommand, type CliCommand } from '../common/command.ts'
import { registerCancel } from './cancel.ts'
import { registerCommit } from './commit.ts'
import { registerDiscard } from './discard.ts'
import { registerPlan } from './plan.ts'
import { registerStaging } from './stage.ts'
import { registerNodeStatus } from './status.ts'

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
  registerDiscard(node)
  registerNodeStatus(node)
  registerCancel(node)
}
