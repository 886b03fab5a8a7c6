import { showSize } from '../../core/show-size.ts'
import { type Check, clusterCheck, gradeBelow } from './check.ts'
import { freeSpace, openFilesWanted } from './machine.ts'

const timeoutMs = 5000
/** Of the files that a node may open: from here on little is left for connections. */
const openFilesShareMax = 0.8

/** Figures of one node by their names; null where it tells none. */
interface NodeFigures {
  readonly id: string
  readonly figures: ReadonlyMap<string, number> | null
}

/** Looks at the machines of the nodes from afar: at what their metrics say of their disks and limits. */
export async function checkNodes(
  nodes: readonly { readonly id: string; readonly url: string }[]
): Promise<readonly Check[]> {
  if (nodes.length === 0) return []
  const asked = await Promise.all(nodes.map(ask))
  return [disks(asked), fileLimits(asked), damage(asked), quarantine(asked)]
}

async function ask({ id, url }: { id: string; url: string }): Promise<NodeFigures> {
  try {
    const answer = await fetch(`${url}/metrics`, { signal: AbortSignal.timeout(timeoutMs) })
    const text = await answer.text()
    return { id, figures: answer.ok ? plainFigures(text) : null }
  } catch {
    // Whether nodes answer is another check.
    return { id, figures: null }
  }
}

/** The metrics without labels, of the exposition format of Prometheus. */
function plainFigures(text: string): ReadonlyMap<string, number> {
  const lines = text.matchAll(/^([a-z_]+) (\S+)$/gm)
  return new Map([...lines].map(([, name = '', value]) => [name, Number(value)]))
}

const severity = { ok: 0, warn: 1, fail: 2 } as const

interface Finding {
  readonly outcome: Check['outcome']
  readonly text: string
}

function worst(findings: readonly Finding[]): Check['outcome'] {
  const outcomes = findings.map(({ outcome }) => outcome)
  return outcomes.sort((a, b) => severity[b] - severity[a])[0] ?? 'ok'
}

function disks(nodes: readonly NodeFigures[]): Check {
  const findings = nodes.flatMap(({ id, figures }): readonly Finding[] => {
    const free = figures?.get('anneal_disk_free_bytes')
    const size = figures?.get('anneal_disk_size_bytes')
    if (free === undefined || size === undefined || !(size > 0)) {
      return [{ outcome: 'warn', text: `${id} does not tell its free disk space` }]
    }
    const { outcome, shown } = freeSpace(free, size)
    if (figures?.get('anneal_disk_writes_refused') === 1) {
      const limit = figures.get('anneal_disk_free_min_bytes')
      const shownLimit = limit === undefined ? '' : `, limit ${showSize(limit)}`
      const refused =
        figures.get('anneal_disk_deletes_refused') === 1 ? 'values and deletes' : 'values'
      return [{ outcome: 'fail', text: `${id} refuses ${refused}: ${shown}${shownLimit}` }]
    }
    return outcome === 'ok' ? [] : [{ outcome, text: `${id}: ${shown}` }]
  })
  const least = Math.min(...nodes.map(({ figures }) => leastFree(figures)))
  const advice =
    'free or add disk space there, or delete keys; below limits.minFreeDiskBytes values are refused, while reads and most deletes go on'
  return findings.length === 0
    ? clusterCheck('disks', 'ok', `${showSize(least)} or more free on every node`, '')
    : clusterCheck('disks', worst(findings), textOf(findings), advice)
}

function leastFree(figures: NodeFigures['figures']): number {
  return figures?.get('anneal_disk_free_bytes') ?? Number.POSITIVE_INFINITY
}

function fileLimits(nodes: readonly NodeFigures[]): Check {
  const thresholds = { warn: openFilesWanted, fail: 0 }
  const findings = nodes.flatMap(({ id, figures }): readonly Finding[] => {
    const max = figures?.get('anneal_process_max_fds')
    const open = figures?.get('anneal_process_open_fds') ?? 0
    // Where there is no such figure the system has none to tell: only Linux does.
    if (max === undefined || Number.isNaN(max)) return []
    if (open > max * openFilesShareMax) {
      return [{ outcome: 'fail', text: `${id} has ${open} of ${max} open` }]
    }
    const outcome = gradeBelow(max, thresholds)
    return outcome === 'ok' ? [] : [{ outcome, text: `${id} may open ${max}` }]
  })
  const advice = `start the node with a higher limit, or it takes few connections: \`ulimit -n 65536\`, or LimitNOFILE= in a systemd unit`
  return findings.length === 0
    ? clusterCheck('open files of nodes', 'ok', 'enough on every node', '')
    : clusterCheck('open files of nodes', worst(findings), textOf(findings), advice)
}

/** Those that the alert for damage goes by. */
const damageMetrics = [
  'anneal_storage_damaged_rows_total',
  'anneal_storage_unreadable_slices_total',
  'anneal_storage_salvaged_timestamp_seconds',
  'anneal_scrub_damaged_leaves_total',
  'anneal_hints_damaged_total'
]

function damage(nodes: readonly NodeFigures[]): Check {
  const damaged = nodes.filter(({ figures }) =>
    damageMetrics.some((name) => (figures?.get(name) ?? 0) > 0)
  )
  if (damaged.length === 0) {
    return clusterCheck('damage', 'ok', 'none was found since the nodes started', '')
  }
  const finding = `stored rows of ${damaged.map(({ id }) => id).join(', ')} were damaged`
  const advice =
    'they are taken from the other replicas; where it happens again the disk is failing: replace it'
  return clusterCheck('damage', 'warn', finding, advice)
}

function quarantine(nodes: readonly NodeFigures[]): Check {
  const keeping = nodes.flatMap(({ id, figures }) => {
    const count = figures?.get('anneal_quarantined_versions') ?? 0
    return count > 0 ? [`${id} keeps ${count} that came up again after they were deleted`] : []
  })
  if (keeping.length === 0) return clusterCheck('quarantine', 'ok', 'nothing is in quarantine', '')
  const advice =
    '`anneal quarantine` shows them, and which node still had them: drop them, or restore what is wanted back'
  return clusterCheck('quarantine', 'warn', keeping.join('; '), advice)
}

function textOf(findings: readonly Finding[]): string {
  return findings.map(({ text }) => text).join('; ')
}
