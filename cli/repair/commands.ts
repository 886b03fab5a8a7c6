import type { Command } from 'commander'
import type { BackgroundRepair, RepairStatus } from '../../client/index.ts'
import { showSize } from '../../core/show-size.ts'
import { addCommand, clusterAction } from '../common/command.ts'
import { printable, showDuration, table } from '../common/format.ts'
import type { Paint, Terminal } from '../common/terminal.ts'
import { runSummary } from './progress.ts'

/** Adds `anneal repair pause`, `resume`, `status` and `cancel`. */
export function registerRepairCommands(repair: Command, terminal: Terminal): void {
  for (const name of ['pause', 'resume'] as const) {
    const command = addCommand(repair, name, {
      summary: `${name} background repair on one node`,
      examples: [`repair ${name} --node http://127.0.0.1:8802`]
    })
    clusterAction(
      command,
      terminal,
      async ({ client, print }) => {
        const background = await client.switchRepair(name)
        await print(background, (paint) => `${formatBackground(background, paint)}\n`)
      },
      { isForOneNode: true }
    )
  }
  const status = addCommand(repair, 'status', {
    summary: "show a node's repair activity and when it was last verified",
    examples: ['repair status']
  })
  clusterAction(status, terminal, async ({ client, print }) => {
    const found = await client.repair()
    await print(found, (paint) => formatStatus(found, paint))
  })
  const cancel = addCommand(repair, 'cancel', {
    summary: 'cancel a running repair',
    examples: ['repair cancel 5f0c2a9b1d3e4f60']
  }).argument('<id>', 'the id of the repair, from `anneal repair status --json`')
  clusterAction(
    cancel,
    terminal,
    async ({ client, print }, id) => {
      const run = await client.cancelRepair(id)
      await print(run, () => `${runSummary(run)}\n`)
    },
    { isForOneNode: true }
  )
}

function formatBackground({ state, reason }: BackgroundRepair, paint: Paint): string {
  const why = reason === null ? '' : ` (${printable(reason)})`
  return `background repair is ${paint(state === 'running' ? 'good' : 'warning', state)}${why}`
}

function formatStatus(status: RepairStatus, paint: Paint): string {
  const { background, summary, peers, sessions } = status
  const age =
    summary.oldestEqualSeconds === null
      ? `${summary.neverEqual} partitions were never verified`
      : `every partition was verified within the last ${showDuration(summary.oldestEqualSeconds)}`
  const rate = `up to ${showSize(background.bytesPerSecond)}/s of ${showSize(background.bytesPerSecondMax)}/s`
  const rows = peers.map(({ peer, up, partitions, priority, reason }) => {
    const session = sessions.find((one) => one.peer === peer)
    const activity = session
      ? `comparing ${session.partitions} partitions, ${session.differences} differences so far`
      : (reason ?? '-')
    const state = up ? paint('good', 'up') : paint('bad', 'down')
    return [printable(peer), state, String(partitions), String(priority), printable(activity)]
  })
  const states = Object.entries(summary.partitions).map(([state, number]) => `${number} ${state}`)
  return [
    `${formatBackground(background, paint)}, ${rate}\n`,
    `${age}; ${printable(states.join(', '))}\n\n`,
    table(['peer', 'seen', 'partitions', 'priority', 'now'], rows)
  ].join('')
}
