import { hasCode } from '../../client/client-error.ts'
import { AnnealClientError, type ChangePlan } from '../../client/index.ts'
import { addCommand, type CliCommand } from '../common/command.ts'
import { printable } from '../common/format.ts'
import { planSummary } from './plan.ts'
import { nodeCommand, showWarnings } from './wording.ts'

interface CommitOptions {
  readonly digest?: string
  readonly force?: boolean
}

export function registerCommit(node: CliCommand): void {
  addCommand(node, 'commit', {
    summary: 'start the staged change',
    details:
      'The command commits the current plan and prints its summary. It does not wait for the change, which supersedes a running one.\n\n' +
      'The exit code is 1 if the plan has warnings or has changed.',
    examples: ['node commit', 'node commit --digest 5f0c2a9b1d3e4f60']
  })
    .option('--digest <digest>', 'commit only the plan that `node plan` printed with this digest')
    .option('--force', 'accept the warnings of the plan')
    .clusterAction<CommitOptions>(async ({ client, options, print }) => {
      const plan = await client.planChange()
      const layout = await client
        .commitChange(options.digest ?? plan.digest, { force: options.force === true })
        .catch((thrown: unknown) => {
          if (hasCode(thrown, 'plan_has_warnings')) throw warningsError(thrown, plan)
          if (!hasCode(thrown, 'plan_changed')) throw thrown
          const advice = `check it again with ${nodeCommand('plan', options)}`
          throw reworded(thrown, `the plan has changed, so nothing was committed; ${advice}`)
        })
      const next = `committed as layout ${layout}\nnext: ${nodeCommand('status --watch', options)}\n`
      await print({ layout, plan }, (paint) => planSummary(plan) + showWarnings(plan, paint) + next)
    })
}

/** Rewords `plan_has_warnings` with the warnings and the flag that accepts them. */
export function warningsError(
  error: AnnealClientError,
  plan: ChangePlan,
  more = ''
): AnnealClientError {
  const { warnings: current } = error.problem
  const warnings: readonly unknown[] = Array.isArray(current) ? current : plan.warnings
  const lines = [
    'the plan has warnings, so nothing was committed',
    ...warnings.map((text) => `  warning: ${printable(String(text))}`),
    `remove their causes, or add --force to accept them${more}`
  ]
  return reworded(error, lines.join('\n'))
}

function reworded({ node, problem }: AnnealClientError, detail: string): AnnealClientError {
  return new AnnealClientError(node, { ...problem, detail }, true)
}
