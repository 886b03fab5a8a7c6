import type { BackgroundRepair, ClusterStatus, RepairStatus } from '../../client/index.ts'
import { showSize } from '../../core/wording.ts'
import { addCommand, type CliCommand, type Invocation } from '../common/command.ts'
import { failedExit } from '../common/exit.ts'
import { joinLines, printable, table } from '../common/format.ts'
import type { Paint } from '../common/terminal.ts'
import {
  askDataHolders,
  exitIfDegraded,
  repliesDocument,
  showFailures
} from '../connection/data-holders.ts'
import { statusReportOf } from '../status/report.ts'
import { activityLines, historyShown, historyTable, replicaLines } from '../status/wording.ts'
import { showRepairSummary } from './progress.ts'

/** Adds `anneal repair pause`, `resume`, `status` and `cancel`. */
export function registerRepairCommands(repair: CliCommand): void {
  for (const name of ['pause', 'resume'] as const) {
    addCommand(repair, name, {
      summary: `${name} background repair on one node, or on all`,
      examples: [`repair ${name} --node http://127.0.0.1:8802`, `repair ${name} --all`]
    })
      .option('--all', 'do so on every reachable member')
      .clusterAction<{ readonly all?: boolean }>(
        async (invocation) => {
          const { client, options, print } = invocation
          if (options.all) return switchAll(invocation, name)
          const background = await client.switchRepair(name)
          await print(background, (paint) => `${formatBackground(background, paint)}\n`)
        },
        { usesOnlyGivenNodes: true }
      )
  }
  addCommand(repair, 'status', {
    summary: 'show the differences and repairs of the cluster, and the schedule of one node',
    examples: ['repair status']
  }).clusterAction(async ({ client, print }) => {
    const [found, status] = await Promise.all([client.repair(), client.status()])
    await print(found, (paint) => formatCluster(status, paint) + formatStatus(found, paint))
  })
  addCommand(repair, 'cancel', {
    summary: 'cancel a running repair',
    examples: ['repair cancel 5f0c2a9b1d3e4f60']
  })
    .argument('<id>', 'the id of the repair, from `anneal repair status --json`')
    .clusterAction(
      async ({ client, print }, id) => {
        const run = await client.cancelRepair(id)
        await print(run, () => `${showRepairSummary(run)}\n`)
      },
      { usesOnlyGivenNodes: true }
    )
}

async function switchAll(invocation: Invocation, to: 'pause' | 'resume'): Promise<void> {
  const replies = await askDataHolders(invocation, (client) => client.switchRepair(to))
  await invocation.print(repliesDocument(replies, 'background'), (paint) => {
    const lines = replies.map(({ member, answer }) =>
      answer ? `${printable(member.id)}: ${formatBackground(answer, paint)}\n` : ''
    )
    return lines.join('') + showFailures(replies, paint)
  })
  exitIfDegraded(replies)
  if (replies.some(({ failure }) => failure !== null)) throw failedExit()
}

function formatBackground({ state, reason }: BackgroundRepair, paint: Paint): string {
  // Some reasons repeat the state.
  const rest = printable(reason ?? '').replace(new RegExp(`^${state}:? `), '')
  const why = rest === '' ? '' : rest.startsWith('by ') ? ` ${rest}` : ` (${rest})`
  return `background repair is ${paint(state === 'running' ? 'good' : 'warning', state)}${why}`
}

function formatCluster(status: ClusterStatus, paint: Paint): string {
  const report = statusReportOf(status)
  const past = report.history.filter(({ kind }) => kind === 'repair').slice(0, historyShown)
  const lines = [...replicaLines(report), ...activityLines(report)]
  const sections = [joinLines(lines), historyTable(past, paint), `${printable(status.node.id)}: `]
  return sections.filter(Boolean).join('\n')
}

function formatStatus(status: RepairStatus, paint: Paint): string {
  const { background, peers, sessions } = status
  const rate = `up to ${showSize(background.bytesPerSecond)}/s of ${showSize(background.bytesPerSecondMax)}/s`
  const rows = peers.map(({ peer, up, partitions, priority, reason }) => {
    const session = sessions.find((one) => one.peer === peer)
    const activity = session ? 'comparing' : (reason ?? '-')
    const state = up ? paint('good', 'up') : paint('bad', 'down')
    return [printable(peer), state, String(partitions), String(priority), printable(activity)]
  })
  const heading = `${formatBackground(background, paint)}${background.state === 'paused' ? '' : `, ${rate}`}\n`
  return heading + table(['peer', 'seen', 'partitions', 'priority', 'now'], rows)
}
