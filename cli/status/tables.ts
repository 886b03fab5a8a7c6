import { sum, sumOf } from '../../core/lists.ts'
import { roughDuration, showLatency, showSize } from '../../core/wording.ts'
import { HostNames } from '../../ring/membership/host-names.ts'
import { printable, table } from '../common/format.ts'
import { hostColumns, linesByHost } from '../common/hosts.ts'
import type { Paint } from '../common/terminal.ts'
import { isAnswering, type NodeOverview, type StatusReport } from './report.ts'

/** One line for each host, which adds up its processes. Its uptime is that of its youngest process. */
export function memberTable(
  members: readonly NodeOverview[],
  hasMixedVersions: boolean,
  paint: Paint
): string {
  const hasZones = members.some(({ zone, region }) => zone + region !== '')
  const { head, cells } = hostColumns(members, isAnswering)
  const lines = linesByHost(
    members,
    (member) => `${stateOf(member)} ${member.version}`,
    flawScoreOf
  )
  const rows = lines.map((line) => {
    const { model, nodes } = line
    const uptimes = nodes.flatMap(({ uptimeSeconds }) => uptimeSeconds ?? [])
    const isCounting = nodes.some((node) => isAnswering(node) && node.keys === null)
    const total = (
      figureOf: (node: NodeOverview) => number | null,
      show: (sum: number) => string
    ) => {
      const figures = nodes.flatMap((node) => figureOf(node) ?? [])
      return figures.length === 0 ? '-' : show(sum(figures))
    }
    return [
      ...cells(line),
      paint(
        isAnswering(model) && model.slowness === null ? 'good' : 'bad',
        printable(stateOf(model))
      ),
      ...(hasZones ? [printable([model.region, model.zone].filter(Boolean).join('/') || '-')] : []),
      ...(hasMixedVersions ? [printable(model.version ?? '-')] : []),
      uptimes.length === 0 ? '-' : roughDuration(Math.min(...uptimes)),
      isCounting ? '-' : total(({ keys }) => keys, String),
      total(({ dataBytes }) => dataBytes, showSize),
      total(({ hints }) => hints?.count ?? null, String),
      lastVerified(nodes),
      printable(line.isDetail ? model.http : model.sharedHttp || model.http)
    ]
  })
  const more = [...(hasZones ? ['zone'] : []), ...(hasMixedVersions ? ['version'] : [])]
  return table(
    [...head, 'state', ...more, 'uptime', 'keys', 'on disk', 'hints', 'verified', 'http'],
    rows
  )
}

/** One line for each host, with the sums of its processes and their highest write amplification. */
export function storageTable(members: readonly NodeOverview[]): string {
  const rows = linesByHost(members).flatMap(({ name, nodes }) => {
    const stores = nodes.flatMap(({ storage }) => storage ?? [])
    if (stores.length === 0) return []
    const sizes = (['liveBytes', 'deadBytes', 'compactionDebtBytes'] as const).map((field) =>
      showSize(sumOf(stores, (store) => store[field]))
    )
    const amplification = Math.max(...stores.map((store) => store.writeAmplification))
    return [[printable(name), ...sizes, amplification.toFixed(1)]]
  })
  const head = ['storage', 'live', 'dead', 'compaction debt', 'write amplification']
  return rows.length === 0 ? '' : table(head, rows)
}

/** One line for each host, about its large values. Empty while no host has any. */
export function largeValuesTable(members: readonly NodeOverview[]): string {
  const hosts = linesByHost(members).flatMap(({ name, nodes }) => {
    const stores = nodes.flatMap(({ storage }) => storage ?? [])
    // A node of 0.9.0 sends none of these figures.
    const total = (field: keyof (typeof stores)[number]) => sumOf(stores, (one) => one[field] ?? 0)
    const [live, dead] = [total('fileLiveBytes'), total('fileDeadBytes')]
    const hits = total('valueCacheHits')
    const reads = hits + total('valueCacheMisses')
    if (live + dead + reads === 0) return []
    return [[printable(name), showSize(live), showSize(dead), `${hits} of ${reads} reads`]]
  })
  const head = ['large values', 'live in files', 'dead in files', 'from the cache']
  return hosts.length === 0 ? '' : table(head, hosts)
}

/** One line for each host, with what anti-entropy has cost since its processes started. Empty while there is nothing to tell. */
export function repairTable(members: readonly NodeOverview[]): string {
  const isBusy = ({ healing }: NodeOverview) =>
    healing !== null && healing.rowsRead + healing.rowsShipped + healing.keyLogBytes > 0
  if (!members.some(isBusy)) return ''
  const rows = linesByHost(members).flatMap(({ name, nodes }) => {
    const figures = nodes.flatMap(({ healing }) => healing ?? [])
    if (figures.length === 0) return []
    const total = (field: keyof (typeof figures)[number]) => sumOf(figures, (one) => one[field])
    const explained = `${total('leavesExplained')} of ${total('leavesCompared')}`
    const counts = [total('rowsRead'), total('rowsShipped')].map(String)
    return [[printable(name), ...counts, explained, showSize(total('keyLogBytes'))]]
  })
  return table(['repair', 'rows read', 'rows shipped', 'leaves explained', 'key log'], rows)
}

/** Compares the hosts while one of them is slow. A line has the highest figures of the host's processes. */
export function speedTable(members: readonly NodeOverview[]): string {
  if (members.every(({ slowness }) => slowness === null)) return ''
  const rows = linesByHost(members).map(({ name, nodes }) => {
    const latencies = (['syncMs', 'roundTripMs', 'p99Ms'] as const).map((field) => {
      const known = nodes.flatMap((node) => node[field] ?? [])
      return known.length === 0 ? '-' : showLatency(Math.max(...known))
    })
    return [printable(name), ...latencies]
  })
  return table(['speed', 'sync', 'round trip', 'requests (p99)'], rows)
}

/** One line for each group, if there are several. */
export function groupTable({ tolerance: { groups }, members }: StatusReport): string {
  const hosts = new HostNames(members)
  const rows = groups.map((group, i) => [
    `${i + 1}`,
    `${group.spare}`,
    printable(hosts.hostsOf(group.members).join(' '))
  ])
  return rows.length > 1 ? table(['group', 'can lose', 'hosts'], rows) : ''
}

export function needsAttention(node: NodeOverview): boolean {
  return flawScoreOf(node) + node.downAsSeenBy.length > 0
}

/** Orders the processes of a host by their health. The healthiest has the lowest score. */
function flawScoreOf(node: NodeOverview): number {
  const scoreOfRunning = node.state === 'ready' && node.slowness === null ? 0 : 2
  const scoreOfState = node.state === 'down' ? 4 : scoreOfRunning
  return scoreOfState + (node.membership === 'normal' ? 0 : 1)
}

function stateOf({ state, waiting, membership, slowness }: NodeOverview): string {
  if (waiting) return state === 'down' ? state : 'waiting to join'
  const shown = slowness === null ? state : 'slow'
  return membership === 'normal' ? shown : `${shown}, ${membership}`
}

/** Returns the age of the least recently verified partition of the nodes. */
function lastVerified(nodes: readonly NodeOverview[]): string {
  if (nodes.some(({ repair }) => repair !== null && repair.neverEqual > 0)) return 'not yet'
  const ages = nodes.flatMap(({ repair }) => repair?.oldestEqualSeconds ?? [])
  return ages.length === 0 ? '-' : `${roughDuration(Math.max(...ages))} ago`
}
