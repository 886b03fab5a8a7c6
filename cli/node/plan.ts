import type { ChangePlan } from '../../client/index.ts'
import { sumOf } from '../../core/lists.ts'
import { amount, roughDuration, showCount, showSize } from '../../core/wording.ts'
import { HostNames } from '../../ring/membership/host-names.ts'
import { addCommand, type CliCommand, type ClusterOptions } from '../common/command.ts'
import { joinLines, printable, table } from '../common/format.ts'
import { type HostLine, linesByHost, shortListMax } from '../common/hosts.ts'
import type { Paint } from '../common/terminal.ts'
import { nodeCommand, showSteps, showWarnings } from './wording.ts'

type PlannedNode = ChangePlan['nodes'][number]
type Figure = Exclude<keyof PlannedNode, 'id' | 'host' | 'zone' | 'freeBytes'>

export function registerPlan(node: CliCommand): void {
  addCommand(node, 'plan', {
    summary: 'show what the staged change would move',
    details:
      'The plan says why partitions move. It lists partitions, rows and bytes by node, free disk space, the time and any warnings. Rows, bytes and time are estimates. The command changes nothing.',
    examples: ['node plan']
  }).clusterAction(async ({ client, options, print }) => {
    const plan = await client.planChange()
    await print(plan, (paint) => formatPlan(plan, options, paint))
  })
}

/** Returns the steps and the totals of a plan, in two lines. */
export function planSummary({
  changes,
  removed,
  nodes,
  moves,
  partitions,
  etaSeconds
}: ChangePlan): string {
  const total = (field: 'partitions' | 'rows' | 'bytes') => sumOf(moves, (move) => move[field])
  const copies = `${amount(total('partitions'), 'new replica')} of ${amount(partitions.length, 'partition')}`
  const data = `${amount(total('rows'), 'row')} (${showSize(total('bytes'))})`
  const time = roughDuration(Math.max(1, Math.ceil(etaSeconds)))
  const totals = moves.length === 0 ? 'no rows move' : `${copies}: ${data} move in about ${time}`
  const dead = new HostNames(nodes)
    .shorten(removed)
    .map(
      (id) =>
        `${printable(id)} counts as dead: it streams no data to the others, and can never rejoin`
    )
  return joinLines([`plan: ${showSteps(changes)}`, totals, ...dead])
}

function formatPlan(plan: ChangePlan, options: ClusterOptions, paint: Paint): string {
  if (plan.changes.length === 0)
    return `nothing is staged; \`anneal node --help\` lists the steps\n${showWarnings(plan, paint)}`
  const force = plan.warnings.length === 0 ? '' : ' --force'
  const commit = nodeCommand(`commit --digest ${plan.digest}${force}`, options)
  const next = `${force === '' ? 'next' : 'to accept the warnings'}: ${commit}\n`
  // A new group takes a partition or two from every other, so most hosts of a large cluster only give up a little.
  const lines = linesByHost(plan.nodes)
  const listed = lines.filter(
    ({ nodes }) =>
      lines.length <= shortListMax ||
      nodes.some(
        (node) =>
          node.partitionsAfter > node.partitionsBefore ||
          node.rowsIn > 0 ||
          node.partitionsAfter === 0
      )
  )
  const sections = [
    planSummary(plan) + joinLines(plan.reasons.map((reason) => `  ${printable(reason)}`)),
    nodeTable(plan, listed),
    listed.length < lines.length
      ? 'The other hosts receive nothing. --json lists all hosts and transfers.\n'
      : plan.moves.length > 0 && moveTable(plan),
    showWarnings(plan, paint) + next
  ]
  return sections.filter(Boolean).join('\n')
}

function nodeTable({ nodes }: ChangePlan, lines: HostLine<PlannedNode>[]): string {
  const { isShared } = new HostNames(nodes)
  const rows = lines.map(({ name, nodes: group, model }) => {
    const total = (field: Figure) => sumOf(group, (node) => node[field])
    const holders = (field: Figure) => group.filter((node) => node[field] > 0).length
    const moved = (rows: Figure, bytes: Figure) =>
      total(rows) === 0 ? '-' : `${amount(total(rows), 'row')}, ${showSize(total(bytes))}`
    const freeBytes = Math.min(...group.flatMap((node) => node.freeBytes ?? []))
    return [
      printable(name),
      ...(isShared ? [`${holders('partitionsBefore')} -> ${holders('partitionsAfter')}`] : []),
      printable(model.zone || '-'),
      `${total('partitionsBefore')} -> ${total('partitionsAfter')}`,
      moved('rowsIn', 'bytesIn'),
      moved('rowsOut', 'bytesOut'),
      Number.isFinite(freeBytes) ? showSize(freeBytes) : 'unknown'
    ]
  })
  const head = isShared ? ['host', 'processes'] : ['node']
  return table([...head, 'zone', 'partitions', 'receives', 'gives up', 'free disk'], rows)
}

function moveTable({ moves, nodes }: ChangePlan): string {
  const hosts = new HostNames(nodes)
  const ends = ({ from, to }: ChangePlan['moves'][number]) =>
    `${from === null ? '(lost)' : hosts.hostOf(from)} ${hosts.hostOf(to)}`
  const lines = [...Map.groupBy(moves, ends)].map(([names, group]) => {
    const total = (field: 'partitions' | 'rows' | 'bytes') => sumOf(group, (move) => move[field])
    const figures = [`${total('partitions')}`, showCount(total('rows')), showSize(total('bytes'))]
    return [...names.split(' ').map(printable), ...figures]
  })
  return table(['from', 'to', 'partitions', 'rows', 'bytes'], lines)
}
