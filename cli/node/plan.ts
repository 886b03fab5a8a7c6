import type { Command } from 'commander'
import type { ChangePlan } from '../../client/index.ts'
import { showSize } from '../../core/show-size.ts'
import { addCommand, clusterAction, type Invocation } from '../common/command.ts'
import { count, printable, showDuration, table } from '../common/format.ts'
import type { Paint, Terminal } from '../common/terminal.ts'
import { nodeCommand, showSteps, showWarnings } from './wording.ts'

export function registerPlan(node: Command, terminal: Terminal): void {
  const command = addCommand(node, 'plan', {
    summary: 'show what the staged change would move',
    details:
      'The plan lists partitions, rows and bytes by node, free disk space, the time and any dangers. Rows, bytes and time are estimates. The command changes nothing.',
    examples: ['node plan']
  })
  clusterAction(command, terminal, async ({ client, options, print }) => {
    const plan = await client.planChange()
    await print(plan, (paint) => formatPlan(plan, options, paint))
  })
}

/** Returns the steps and the totals of a plan, in two lines. */
export function planSummary({
  changes,
  removed,
  moves,
  partitions,
  etaSeconds
}: ChangePlan): string {
  const sum = (field: 'partitions' | 'rows' | 'bytes') =>
    moves.reduce((total, move) => total + move[field], 0)
  const copies = `${count(sum('partitions'), 'new replica')} of ${count(partitions.length, 'partition')}`
  const data = `${count(sum('rows'), 'row')} (${showSize(sum('bytes'))})`
  const time = showDuration(Math.max(1, Math.ceil(etaSeconds)))
  const totals = moves.length === 0 ? 'no rows move' : `${copies}: ${data} move in about ${time}`
  const dead = removed.map(
    (id) => `${printable(id)} counts as dead: it hands nothing over and can never return\n`
  )
  return `plan: ${showSteps(changes)}\n${totals}\n${dead.join('')}`
}

function formatPlan(plan: ChangePlan, options: Invocation['options'], paint: Paint): string {
  if (plan.changes.length === 0) return 'nothing is staged; `anneal node --help` lists the steps\n'
  const force = plan.warnings.length === 0 ? '' : ' --force'
  const commit = nodeCommand(`commit --digest ${plan.digest}${force}`, options)
  const next = force === '' ? `next: ${commit}\n` : `to accept the warnings: ${commit}\n`
  const sections = [
    planSummary(plan),
    nodeTable(plan),
    ...(plan.moves.length === 0 ? [] : [moveTable(plan)]),
    showWarnings(plan.warnings, paint) + next
  ]
  return sections.join('\n')
}

function nodeTable({ nodes }: ChangePlan): string {
  const amount = (rows: number, bytes: number) =>
    rows === 0 ? '-' : `${count(rows, 'row')}, ${showSize(bytes)}`
  const rows = nodes.map((node) => [
    printable(node.id),
    printable(node.zone || '-'),
    `${node.partitionsBefore} -> ${node.partitionsAfter}`,
    amount(node.rowsIn, node.bytesIn),
    amount(node.rowsOut, node.bytesOut),
    node.freeBytes === null ? 'unknown' : showSize(node.freeBytes)
  ])
  return table(['node', 'zone', 'partitions', 'receives', 'gives up', 'free disk'], rows)
}

function moveTable({ moves }: ChangePlan): string {
  const lines = moves.map(({ from, to, partitions, rows, bytes }) =>
    [from ?? '(lost)', to, `${partitions}`, `${rows}`, showSize(bytes)].map(printable)
  )
  return table(['from', 'to', 'partitions', 'rows', 'bytes'], lines)
}
