import { idsOf, sumOf } from '../../../core/lists.ts'
import { compareByKey } from '../../../core/order.ts'
import { secondsLeft } from '../../../core/recent-rate.ts'
import { amount, roughDuration } from '../../../core/wording.ts'
import type { ClusterView, NodeFigures } from '../cluster-view.ts'
import type { Finding, Overview } from '../schemas.ts'
import type { PartitionState } from './copies.ts'
import { finding } from './finding.ts'
import type { Liveness } from './liveness.ts'
import { lackingStates } from './replicas.ts'

type Behind = Overview['nodes'][number]['behind']
type Account = NodeFigures['entropy'][number]

/** What one member lacks, and how fast that changes. */
export interface NodeBacklog {
  readonly id: string
  /** The region of the node, and the one from which it gets most rows, in alphabetical order. */
  readonly regions: string[]
  /** The number of rows that it lacks. */
  readonly backlog: number
  /** The rows that have yet to be sent to it. Several holders may have hints of one row. */
  readonly work: number
  /** The number of partitions in which it is known to lack rows. */
  readonly partitions: number
  /** Whether a backlog of 0 means anything: the member and enough of its fellow replicas have reported their rows. */
  readonly isKnown: boolean
  readonly divergingPerSecond: number
  readonly convergingPerSecond: number
  /** Whether it misses writes faster than it receives them. */
  readonly isGrowing: boolean
  /** Whether its rows have only just begun to arrive. The first rates are far too low for an estimate. */
  readonly isStarting: boolean
}

/** The margin for the noise of the two rates, as in the alert on members that fall behind. */
const growthFactorMin = 1.1
/** A smaller backlog of hints, in seconds of missed writes, is only on its way. */
const backlogSecondsMin = 5
/** On a busy machine, a repair begins several times slower than it goes on. So an estimate is at most this multiple of the measured time. */
const forecastFactorMax = 10
/** A rate that has held for this long is good for any estimate. */
const measuredSecondsEnough = 30

/** Adds up the entropy budgets of all nodes, by the member that lacks the rows. */
export function backlogsOf(
  { ring }: ClusterView,
  liveness: Liveness,
  states: readonly PartitionState[]
): NodeBacklog[] {
  const all = liveness.answered.flatMap(({ figures }) => figures.entropy)
  const byCopies = gapsOf(ring, liveness, states, all)
  return liveness.members.map(({ id, region, answer }) => {
    const accounts = all.filter(({ node }) => node === id)
    const { divergingPerSecond, convergingPerSecond } = totalsOf(accounts)
    // Hints, sessions and the numbers of keys each know only a part of what a node lacks, and the parts overlap.
    const { rows = 0, partitions = 0, isKnown = true } = byCopies.get(id) ?? {}
    const beyondHints = ({ backlog, hints }: Account) => {
      if (hints === undefined) return backlog
      // The first rows of a session may flow away from the member that lacks the rest.
      return partitions > 0 ? backlog - hints : 0
    }
    const left = Math.max(rows, sumOf(accounts, beyondHints))
    const work = Math.max(
      left,
      sumOf(accounts, (one) => (one.hints ?? 0) + beyondHints(one))
    )
    const neededSeconds = Math.min(
      measuredSecondsEnough,
      work / convergingPerSecond / forecastFactorMax
    )
    const isMeasured = (one: Account) =>
      one.convergingPerSecond > 0 &&
      !one.isStarting &&
      (one.measuredSeconds ?? Infinity) >= neededSeconds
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
      work,
      partitions,
      isKnown: isKnown && answer !== null,
      divergingPerSecond,
      convergingPerSecond,
      isGrowing,
      isStarting: !accounts.some(isMeasured)
    }
  })
}

/** Adds up the least number of rows that each copy of a member lacks, by its hints, its missed writes and its number of keys. */
function gapsOf(
  ring: ClusterView['ring'],
  liveness: Liveness,
  states: readonly PartitionState[],
  accounts: readonly Account[]
) {
  const gaps = new Map<string, Record<'rows' | 'partitions', number> & { isKnown: boolean }>()
  const noGap = () => ({ rows: 0, partitions: 0, isKnown: true })
  const hinted = Map.groupBy(
    accounts.flatMap(({ node, hinted }) => hinted.map((one) => ({ ...one, node }))),
    ({ node, partition }) => `${node} ${partition}`
  )
  for (const [partition, { copies, keys }] of states.entries()) {
    const replicas = ring.replicas(partition)
    const keysOf = (id: string) => liveness.member(id)?.answer?.keys.counts[partition]
    const counted = replicas.filter((id) => keysOf(id) !== undefined)
    // A minority cannot know what the other replicas have taken.
    const isKnown =
      2 * counted.length > replicas.length &&
      replicas.filter(liveness.isUp).length === counted.length
    for (const { node, state, missedRows, missedNewRows } of copies) {
      const gap = gaps.getOrInsertComputed(node, noGap)
      const holders = hinted.get(`${node} ${partition}`) ?? []
      // Two holders may have hints of the same key, but only one write has created it.
      const bounds = holders.map(({ rows }) => rows)
      const newRows = sumOf(holders, (one) => one.newRows)
      const ownKeys = keysOf(node)
      if (replicas.includes(node)) {
        gap.isKnown &&= isKnown
        if (lackingStates.includes(state) || missedRows > 0) gap.partitions++
        // The counts of equal replicas differ too, by writes in transit and by tombstones that are being collected.
        const isSuspect = state !== 'verified' && state !== 'unverified'
        // A missed overwrite changes no count, but a copy that differs lacks at least one row.
        if (state === 'differs' || state === 'repairing') bounds.push(Math.min(1, keys))
        if (isSuspect && ownKeys === undefined) bounds.push(missedRows, missedNewRows + newRows)
        else if (isSuspect && ownKeys !== undefined) bounds.push(keys - ownKeys)
      }
      gap.rows += Math.max(0, ...bounds)
    }
  }
  return gaps
}

/** Says how far a member is behind, for the status and the metrics. A figure that is not known is null, and never 0. */
export function behindOf(node: NodeBacklog | undefined, isUp: boolean): Behind {
  if (node === undefined || (node.backlog === 0 && !node.isKnown))
    return { rows: null, partitions: null, etaSeconds: null }
  const { backlog: rows, partitions } = node
  if (rows === 0) return { rows, partitions, etaSeconds: 0 }
  // Hints do not tell their partitions.
  return {
    rows,
    partitions: partitions || null,
    etaSeconds: isUp ? secondsToConverge([node]) : null
  }
}

function totalsOf(
  parts: readonly Pick<Account, 'backlog' | 'divergingPerSecond' | 'convergingPerSecond'>[]
) {
  const sum = (field: keyof (typeof parts)[number]) =>
    Number(sumOf(parts, (part) => part[field]).toFixed(1))
  return {
    backlog: sum('backlog'),
    divergingPerSecond: sum('divergingPerSecond'),
    convergingPerSecond: sum('convergingPerSecond')
  }
}

/** Estimates when the nodes will have all their rows. Returns null if their backlog does not shrink, has only begun to, or is 0. */
export function secondsToConverge(nodes: readonly NodeBacklog[]): number | null {
  const tasks = nodes.map((node) => ({
    left: node.work,
    perSecond: Math.max(0, node.convergingPerSecond - node.divergingPerSecond)
  }))
  const isMeasured = nodes.some(({ backlog, isStarting }) => backlog > 0 && !isStarting)
  if (!isMeasured || nodes.some(({ isGrowing }) => isGrowing)) return null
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
    const summary = `${placeOf(regions)}${liveness.namesThat(idsOf(nodes), 'is', 'are')} ${lag}behind, and ${outlook}${rates}`
    return { regions, ...figures, etaSeconds, summary }
  })
}

/** Says when a backlog ends. There is no estimate while one of the nodes is down, because its backlog lasts until it returns. */
function outlookOf(nodes: readonly NodeBacklog[], liveness: Liveness) {
  const absent = liveness.down.filter((id) => nodes.some((node) => node.id === id))
  if (absent.length > 0) {
    return {
      etaSeconds: null,
      outlook: `repair is waiting for ${liveness.names(absent)} to come back`
    }
  }
  const etaSeconds = secondsToConverge(nodes)
  if (etaSeconds !== null) {
    return { etaSeconds, outlook: `will have caught up in ${roughDuration(etaSeconds)}` }
  }
  const growth = sumOf(nodes, (node) =>
    node.isGrowing ? node.divergingPerSecond - node.convergingPerSecond : 0
  )
  if (growth > 0)
    return {
      etaSeconds,
      outlook: `the backlog grows by ${amount(Math.ceil(growth), 'row')} a second`
    }
  const hasBegun = nodes.some((node) => node.isStarting && node.convergingPerSecond > 0)
  return {
    etaSeconds,
    outlook: hasBegun ? 'catching up has begun' : 'the backlog is not shrinking'
  }
}

function placeOf([a = '', b = '']: readonly string[]): string {
  if (a !== b) return `between ${a || 'the nodes without a region'} and ${b}, `
  return a === '' ? '' : `within ${a}, `
}
