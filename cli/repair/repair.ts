import type { Command } from 'commander'
import type { AnnealClient, RepairRunStatus } from '../../client/index.ts'
import { addCommand, clusterAction, type Invocation, nodeUrls } from '../common/command.ts'
import { CliExit, exitCodes } from '../common/exit.ts'
import { printable } from '../common/format.ts'
import { memberClient } from '../common/members.ts'
import { wholeNumber } from '../common/options.ts'
import { isStyled, json, painter, type Terminal } from '../common/terminal.ts'
import { surveyCluster } from '../status/report.ts'
import { registerRepairCommands } from './commands.ts'
import { followRepair, progressBar, progressLine, runSummary } from './progress.ts'

type Repair = Invocation<{
  readonly full?: boolean
  readonly dryRun?: boolean
  readonly partition?: readonly number[]
  readonly watch?: boolean
  readonly all?: boolean
}>

export function registerRepair(program: Command, terminal: Terminal): void {
  const append = (text: string, earlier: number[] = []) => [
    ...earlier,
    wholeNumber(0, 65_535)(text)
  ]
  const command = addCommand(program, 'repair', {
    summary: 'compare replicas and repair their differences',
    details:
      'One node compares its partitions with the other replicas and repairs both sides. The repair continues after Ctrl-C. ' +
      'If stdout is not a terminal, the result is always JSON.\n\n' +
      'The exit code is 1 if the repair fails, and 3 if members are unreachable.',
    examples: ['repair', 'repair --full --partition 17', 'repair pause', 'repair status --json']
  })
    .option('--full', 'recompute the trees from the rows first, on both sides')
    .option('--dry-run', 'count differences without repairing them')
    .option('--partition <number>', 'repair only this partition; may be repeated', append)
    .option('--all', 'run on every reachable member, one at a time')
    .option('--watch', 'show progress on stderr if stdout is not a terminal')
  clusterAction(command, terminal, repair)
  registerRepairCommands(command, terminal)
}

async function repair(invocation: Repair): Promise<void> {
  const { client, options, terminal } = invocation
  const runs: (RepairRunStatus & { readonly node?: string })[] = []
  if (options.all) {
    const { replies } = await surveyCluster(client)
    for (const { member } of replies.filter(({ answer }) => answer !== null)) {
      const run = await repairNode(memberClient(member, 10_000), member.http, invocation)
      runs.push({ node: member.id, ...run })
    }
  } else {
    runs.push(await repairNode(client, nodeUrls(options, terminal).join(','), invocation))
  }
  const summaries = runs.map((run) => {
    const text = painter(terminal)(outcomeOf(run) === 'ok' ? 'good' : 'bad', runSummary(run))
    return run.node === undefined ? `${text}\n` : `${printable(run.node)}: ${text}\n`
  })
  const isText = terminal.isInteractive && !options.json
  await terminal.out(isText ? summaries.join('') : json(options.all ? { runs } : runs[0]))
  const outcomes = runs.map(outcomeOf)
  if (outcomes.includes('failed')) throw new CliExit(exitCodes.failed)
  if (outcomes.includes('degraded')) throw new CliExit(exitCodes.degraded)
}

/** A repair that failed with unreachable members counts as a degraded cluster. */
function outcomeOf({ state, skipped }: RepairRunStatus): keyof typeof exitCodes {
  if (skipped.length > 0 && state !== 'cancelled') return 'degraded'
  return state === 'done' ? 'ok' : 'failed'
}

/** Starts a repair and shows its progress until it ends or the user presses Ctrl-C. */
async function repairNode(client: AnnealClient, url: string, { options, terminal }: Repair) {
  const id = await client.startRepair({
    mode: options.full ? 'full' : 'incremental',
    dryRun: options.dryRun === true,
    ...(options.partition && { partitions: options.partition })
  })
  const hasBar = isStyled(terminal) && !options.json
  const interruption = new AbortController()
  const interrupt = () => interruption.abort()
  process.once('SIGINT', interrupt)
  const last = await followRepair(client, id, interruption.signal, (run, progress, isLineDue) => {
    const isOver = run.state !== 'running'
    if (hasBar) {
      void terminal.out(`\r\u001b[K${isOver ? '' : progressBar(run, progress, terminal.columns)}`)
    } else if (options.watch && (isOver || isLineDue)) {
      terminal.err(`${progressLine(run, progress)}\n`)
    }
  }).finally(() => process.off('SIGINT', interrupt))
  if (last.state !== 'running') return last
  if (hasBar) await terminal.out('\n')
  const cancel = `anneal repair cancel ${id} --node ${url}`
  throw new CliExit(exitCodes.failed, `the repair continues; \`${cancel}\` stops it`)
}
