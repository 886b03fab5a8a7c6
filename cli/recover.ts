import { addCommand, type CliCommand } from './common/command.ts'
import { CliExit, exitCodes } from './common/exit.ts'
import { printable } from './common/format.ts'
import { requireConfirmation } from './common/require-confirmation.ts'
import { showWarnings } from './node/wording.ts'

export function registerRecover(program: CliCommand): void {
  addCommand(program, 'recover', {
    summary: 'restore service after a majority of the nodes have lost their disks',
    details:
      'The command says which acknowledged writes may be lost, and asks for confirmation. The running replicas then merge their data and resume serving. No node is removed. The exit code is 3 if some partitions stay blocked because most of their replicas are down.',
    examples: ['recover', 'recover --yes']
  })
    .option('-y, --yes', 'do not ask')
    .clusterAction<{ readonly yes?: boolean }>(async ({ client, options, terminal, print }) => {
      const plan = await client.planRecovery()
      const isNeeded = plan.partitions.length > 0
      if (isNeeded && !options.yes) {
        for (const warning of plan.warnings) terminal.err(`warning: ${printable(warning)}\n`)
        await requireConfirmation(terminal, 'Continue without those writes?', 'nothing was changed')
      }
      const done = isNeeded ? await client.recover() : plan
      const outcome =
        done.partitions.length > 0
          ? 'the replicas are merging their data; `anneal status` shows when they serve again\n'
          : 'there is nothing to recover, and nothing was changed\n'
      await print(done, (paint) => showWarnings(done, paint) + outcome)
      if (done.unreachable.length > 0) throw new CliExit(exitCodes.degraded)
    })
}
