import type { MembershipStatus, PastChange, RingMember } from '../../client/index.ts'
import { idsOf, sumOf } from '../../core/lists.ts'
import { amount, roughDuration } from '../../core/wording.ts'
import { HostNames } from '../../ring/membership/host-names.ts'
import { addCommand, type CliCommand, type ClusterOptions } from '../common/command.ts'
import { joinLines, printable, secondsSince, showIsoTime, table } from '../common/format.ts'
import { countMembers, hostColumns, linesByHost } from '../common/hosts.ts'
import type { Paint } from '../common/terminal.ts'
import { watchMembership } from './watch-membership.ts'
import { nodeCommand, showChangeProgress, showSteps, showWaits } from './wording.ts'

export function registerNodeStatus(node: CliCommand): void {
  addCommand(node, 'status', {
    summary: 'show the members, the running change and the history',
    details:
      'With --watch, the command shows the progress until no change runs. It waits up to a minute for a node that stops answering. Ctrl-C does not stop the change.',
    examples: ['node status', 'node status --watch']
  })
    .option('--watch', 'wait until the running change has ended')
    .clusterAction<{ watch?: boolean }>(async (invocation) => {
      const { client, options, print } = invocation
      const membership = await watchMembership(
        invocation,
        await client.membership(),
        ({ change }) => change === null || !options.watch
      )
      await print(membership, (paint) => formatMembership(membership, options, paint))
    })
}

function formatMembership(membership: MembershipStatus, options: ClusterOptions, paint: Paint) {
  const { layout, state, replicas, members, change, history } = membership
  const phase = change === null ? paint('good', printable(state)) : paint('warning', change.phase)
  const size = countMembers(members.filter(({ waiting }) => !waiting))
  const sections = [
    `layout ${layout}: ${phase}, ${size}, ${amount(replicas, 'replica')} of each key\n`,
    memberTable(members, paint),
    change &&
      joinLines([
        `change: ${showSteps(change.changes)}`,
        showChangeProgress(change),
        ...showWaits(change)
      ]),
    nextSteps(membership, options),
    history.length > 0 && historyTable(history)
  ]
  return sections.filter(Boolean).join('\n')
}

function memberTable(members: readonly RingMember[], paint: Paint): string {
  const { head, cells } = hostColumns(members, ({ up }) => up)
  const stateOf = ({ waiting, state }: RingMember) => (waiting ? 'waiting to join' : state)
  const lines = linesByHost(
    members,
    (member) => `${stateOf(member)} ${member.up} ${member.weight}`,
    ({ up, state }) => (up ? 0 : 2) + (state === 'normal' ? 0 : 1)
  )
  const rows = lines.map((line) => {
    const { up, region, zone, weight } = line.model
    return [
      ...cells(line),
      printable(stateOf(line.model)),
      up ? paint('good', 'up') : paint('bad', 'down'),
      printable([region, zone].filter(Boolean).join('/') || '-'),
      `${weight}`,
      `${(sumOf(line.nodes, ({ share }) => share) * 100).toFixed(1)}%`
    ]
  })
  return table([...head, 'state', 'seen', 'zone', 'weight', 'share'], rows)
}

function nextSteps({ members, staged }: MembershipStatus, options: ClusterOptions): string {
  if (members.every(({ waiting }) => waiting)) {
    return 'These nodes belong to no cluster; `anneal status` shows what they wait for.\n'
  }
  const hosts = new HostNames(members)
  const named = new Set(
    staged.flatMap(({ node = '', by = '' }) => [node, by].flatMap((name) => hosts.idsOf(name)))
  )
  const ids = idsOf(members.filter(({ id, waiting, up }) => waiting && up && !named.has(id)))
  const lines = []
  if (ids.length > 0)
    lines.push(`to join: ${nodeCommand(`join ${hosts.shorten(ids).join(' ')}`, options)}`)
  if (staged.length > 0) {
    lines.push(`staged: ${showSteps(staged)}`, `next: ${nodeCommand('plan', options)}`)
  }
  return joinLines(lines)
}

function historyTable(history: readonly PastChange[]): string {
  const lines = history.map(({ layout, changes, started, finished, rowsMoved, outcome }) => {
    const took = finished === null ? '-' : roughDuration(secondsSince(started, finished))
    const rows = finished === null ? '-' : `${rowsMoved}`
    const start = showIsoTime(started)
    return [`${layout}`, start, took, rows, outcome, showSteps(changes)].map(printable)
  })
  return table(['layout', 'started', 'took', 'rows', 'outcome', 'change'], lines)
}
