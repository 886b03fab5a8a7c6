import { showSize } from '../../core/show-size.ts'
import { memberClient } from '../common/members.ts'
import { type Check, checkFrom } from './check.ts'
import { freeSpace, openFilesAdvice, openFilesWanted } from './machine.ts'

const timeoutMs = 5000
/** Above this share of the open-file limit, few descriptors are left for connections. */
const openFilesShareMax = 0.8
/** The metrics that the Prometheus alert for damage uses. */
const damageMetrics = [
  'anneal_storage_damaged_rows_total',
  'anneal_storage_unreadable_slices_total',
  'anneal_storage_salvaged_timestamp_seconds',
  'anneal_scrub_damaged_leaves_total',
  'anneal_hints_damaged_total'
]

export interface NodeAddress {
  readonly id: string
  readonly url: string
}

type NodeMetrics = Awaited<ReturnType<typeof readMetrics>>

/** Checks disks, file limits, damage and quarantine through the metrics of the nodes. */
export async function checkNodes(addresses: readonly NodeAddress[]): Promise<Check[]> {
  if (addresses.length === 0) return []
  const nodes = await Promise.all(addresses.map(readMetrics))
  return [disks(nodes), fileLimits(nodes), damage(nodes), quarantine(nodes)]
}

/** Reads the metrics without labels. There are none if the request fails. */
async function readMetrics({ id, url }: NodeAddress) {
  const text = await memberClient({ http: url }, timeoutMs)
    .metrics()
    .catch(() => '')
  const lines = [...text.matchAll(/^([a-z_]+) (\S+)$/gm)]
  return { id, metrics: new Map(lines.map(([, name, value]) => [name, Number(value)])) }
}

function disks(nodes: readonly NodeMetrics[]): Check {
  const found: Record<'warn' | 'fail', string[]> = { warn: [], fail: [] }
  for (const { id, metrics } of nodes) {
    const free = metrics.get('anneal_disk_free_bytes')
    const size = metrics.get('anneal_disk_size_bytes')
    if (free === undefined || !size) {
      found.warn.push(`${id} does not report its free disk space`)
      continue
    }
    const { outcome, shown } = freeSpace(free, size)
    if (metrics.get('anneal_disk_writes_refused')) {
      const limit = metrics.get('anneal_disk_free_min_bytes')
      const shownLimit = limit === undefined ? '' : `, limit ${showSize(limit)}`
      const refused = metrics.get('anneal_disk_deletes_refused') ? 'values and deletes' : 'values'
      found.fail.push(`${id} refuses ${refused}: ${shown}${shownLimit}`)
    } else if (outcome !== 'ok') found[outcome].push(`${id}: ${shown}`)
  }
  const least = Math.min(...nodes.map(({ metrics }) => metrics.get('anneal_disk_free_bytes') ?? 0))
  return checkFrom('disks', {
    ...found,
    ok: `${showSize(least)} or more free on every node`,
    advice:
      'free or add disk space there, or delete keys; below limits.minFreeDiskBytes a node refuses values but serves reads and most deletes'
  })
}

function fileLimits(nodes: readonly NodeMetrics[]): Check {
  const warn = []
  const fail = []
  for (const { id, metrics } of nodes) {
    // Only Linux reports a limit.
    const max = metrics.get('anneal_process_max_fds') ?? Number.POSITIVE_INFINITY
    const open = metrics.get('anneal_process_open_fds') ?? 0
    if (open > max * openFilesShareMax) fail.push(`${id} has ${open} of ${max} open`)
    else if (max < openFilesWanted) warn.push(`${id} may open ${max}`)
  }
  const ok = 'enough on every node'
  return checkFrom('open files of nodes', { warn, fail, ok, advice: openFilesAdvice })
}

function damage(nodes: readonly NodeMetrics[]): Check {
  const damaged = nodes.filter(({ metrics }) => damageMetrics.some((name) => metrics.get(name)))
  const ids = damaged.map(({ id }) => id).join(', ')
  return checkFrom('damage', {
    warn: ids === '' ? [] : [`stored rows of ${ids} were damaged`],
    ok: 'none was found since the nodes started',
    advice: 'repair fetches the rows from other replicas; if damage recurs, replace the disk'
  })
}

function quarantine(nodes: readonly NodeMetrics[]): Check {
  return checkFrom('quarantine', {
    warn: nodes.flatMap(({ id, metrics }) => {
      const count = metrics.get('anneal_quarantined_versions')
      return count ? [`${id} keeps ${count} in quarantine`] : []
    }),
    ok: 'nothing is in quarantine',
    advice: '`anneal quarantine` lists these resurrected versions; drop or restore them'
  })
}
