import { idsOf, sumOf } from '../../../core/lists.ts'
import { increaseCount } from '../../../core/maps.ts'
import { compareByKey } from '../../../core/order.ts'
import { secondsLeft } from '../../../core/recent-rate.ts'
import { amount, roughDuration } from '../../../core/wording.ts'
import type { ClusterView, NodeFigures } from '../cluster-view.ts'
import type { Finding, Overview } from '../schemas.ts'
import type { PartitionState } from './copies.ts'
import { finding } from './finding.ts'
import type { Liveness } from './liveness.ts'

type Account = NodeFigures['entropy'][number]

/** What one member lacks, and how fast that changes. */
export interface NodeBacklog {
  readonly id: string
  /** The region of the node, and the one from which it gets most rows, in alphabetical order. */
  readonly regions: string[]
  /** The number of rows that it lacks. */
  readonly backlog: number
  readonly divergingPerSecond: number
  readonly convergingPerSecond: number
  /** Whether it misses writes faster than it receives them. */
  readonly isGrowing: boolean
}

/** The margin for the noise of the two rates, as in the alert AnnealEntropyGrowing. */
const growthFactorMin = 1.1
/** A smaller backlog of hints, in seconds of missed writes, is only on its way. */
const backlogSecondsMin = 5

/** Adds up the entropy budgets of all nodes, by the member that lacks the rows. */
export function backlogsOf(
  { ring }: ClusterView,
  liveness: Liveness,
  states: readonly PartitionState[]
): NodeBacklog[] {
  const all = liveness.answered.flatMap(({ figures }) => figures.entropy)
  const lacking = new Map<string, number>()
  for (const [partition, { copies, keys }] of states.entries()) {
    for (const { node, state } of copies) {
      // The counts of equal replicas differ too, by writes in transit and by tombstones that are being collected.
      if (state === 'verified' || state === 'unverified') continue
      if (!ring.replicas(partition).includes(node)) continue
      const ownKeys = liveness.member(node)?.answer?.keys.counts[partition] ?? keys
      increaseCount(lacking, node, keys - ownKeys)
    }
  }
  return liveness.members.map(({ id, region }) => {
    const accounts = all.filter(({ node }) => node === id)
    const { backlog, divergingPerSecond, convergingPerSecond } = totalsOf(accounts)
    // Hints and sessions know only a part of what a node lacks, and the numbers of keys show another part.
    const left = Math.max(backlog, lacking.get(id) ?? 0)
    // The rates of a node that has just started still describe the time in which it was down.
    const isGrowing =
      !liveness.hasJustStarted(id) &&
      divergingPerSecond > growthFactorMin * convergingPerSecond &&
      (left > backlogSecondsMin * divergingPerSecond || accounts.some((one) => one.lacksHints))
    const weightOf = (one: Account) => one.backlog + one.convergingPerSecond
    const [source] = accounts.toSorted((a, b) => weightOf(b) - weightOf(a))
    return {
      id,
      regions: [region, source?.region ?? region].sort(),
      backlog: left,
      divergingPerSecond,
      convergingPerSecond,
      isGrowing
    }
  })
}

function totalsOf(parts: readonly Omit<Account, 'node' | 'region' | 'lacksHints'>[]) {
  const sum = (field: keyof (typeof parts)[number]) =>
    Number(sumOf(parts, (part) => part[field]).toFixed(1))
  return {
    backlog: sum('backlog'),
    divergingPerSecond: sum('divergingPerSecond'),
    convergingPerSecond: sum('convergingPerSecond')
  }
}

/** Estimates when the nodes will have all their rows. Returns null if their backlog does not shrink, or they have none. */
export function secondsToConverge(nodes: readonly NodeBacklog[]): number | null {
  const tasks = nodes.map((node) => ({
    left: node.backlog,
    perSecond: Math.max(0, node.convergingPerSecond - node.divergingPerSecond)
  }))
  if (nodes.some(({ isGrowing }) => isGrowing)) return null
  const seconds = secondsLeft(tasks) ?? 0
  return seconds > 0 ? Math.ceil(seconds) : null
}

/** Reports the running members that fall further behind. A member that is down has a finding of its own. */
export function divergenceFindings(
  backlogs: readonly NodeBacklog[],
  liveness: Liveness
): Finding[] {
  const growing = backlogs.filter(({ id, isGrowing }) => isGrowing && liveness.isUp(id))
  if (growing.length === 0) return []
  const { divergingPerSecond, convergingPerSecond } = totalsOf(growing)
  const ids = idsOf(growing)
  const text = `divergence grows faster than repair removes it: ${liveness.namesThat(ids, 'misses', 'miss')} ${divergingPerSecond} writes a second, and repair delivers ${convergingPerSecond}`
  const advice =
    'check the disks and links of these nodes, lower the rate of writes, or raise `repair.maxBytesPerSecond`'
  return [finding('problem', 'differences', text, advice)]
}

/** Adds up the backlogs by pair of regions, and leaves out the pairs that have none. */
export function entropyOf(
  backlogs: readonly NodeBacklog[],
  liveness: Liveness
): Overview['entropy'] {
  const behind = backlogs.filter(({ backlog, isGrowing }) => backlog > 0 || isGrowing)
  const pairs = Map.groupBy(behind, ({ regions }) => regions.join(' '))
  return [...pairs].sort(compareByKey).map(([, nodes]) => {
    const regions = nodes[0]?.regions ?? []
    const figures = totalsOf(nodes)
    const { etaSeconds, outlook } = outlookOf(nodes, liveness)
    // The backlog is a lower bound. Only a session finds a missed write to an existing key that has no hint.
    const lag = figures.backlog > 0 ? `at least ${amount(figures.backlog, 'row')} ` : ''
    // Between regions, the two rates tell whether the link is fast enough.
    const rates =
      regions[0] === regions[1]
        ? ''
        : `. Each second, ${figures.divergingPerSecond} rows diverge and ${figures.convergingPerSecond} converge`
    const summary = `${placeOf(regions)}the replicas are ${lag}behind, and ${outlook}${rates}`
    return { regions, ...figures, etaSeconds, summary }
  })
}

/** Says when a backlog ends. There is no estimate while one of the nodes is down, because its backlog lasts until it returns. */
function outlookOf(nodes: readonly NodeBacklog[], liveness: Liveness) {
  const absent = liveness.down.filter((id) => nodes.some((node) => node.id === id))
  if (absent.length > 0) {
    return { etaSeconds: null, outlook: `are waiting for ${liveness.names(absent)} to come back` }
  }
  const etaSeconds = secondsToConverge(nodes)
  if (etaSeconds !== null) {
    return { etaSeconds, outlook: `will be equal in ${roughDuration(etaSeconds)}` }
  }
  const growth = sumOf(nodes, (node) =>
    node.isGrowing ? node.divergingPerSecond - node.convergingPerSecond : 0
  )
  return {
    etaSeconds,
    outlook:
      growth > 0
        ? `the backlog grows by ${amount(Math.ceil(growth), 'row')} a second`
        : 'the backlog is not shrinking'
  }
}

function placeOf([a = '', b = '']: readonly string[]): string {
  if (a !== b) return `between ${a || 'the nodes without a region'} and ${b}, `
  return a === '' ? '' : `within ${a}, `
}
