import { mkdtemp } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fillBucket } from '../../../cli/bench/fill-bucket.ts'
import { describeErrors, runLoad } from '../../../cli/bench/run-load.ts'
import { waitFor } from '../../../cli/common/wait-for.ts'
import { type Watcher, waitForEqualTrees } from '../cluster.ts'
import {
  type LineQuality,
  type RegionalCluster,
  type RegionalOptions,
  withRegions
} from './regional-cluster.ts'
import { measure, type Usage } from './usage.ts'

export const scenarioNames = ['writes', 'heal', 'idle', 'rest', 'far'] as const
type ScenarioName = (typeof scenarioNames)[number]

export interface RegionsOptions extends RegionalOptions {
  readonly scenarios: readonly ScenarioName[]
  /** Replaces the default of each scenario. */
  readonly keys?: number
  readonly valueBytes: readonly number[]
  readonly connections: number
  /** The length of a measurement of `idle`, `rest` and `far`. */
  readonly seconds: number
  /** The time from the last write to the measurement of `idle` and `rest`. */
  readonly settleSeconds: number
  readonly roundTripsMs: readonly number[]
  readonly lossPercent: number
}

/** One measurement. `figures` has the label and the value of each result. */
export interface RegionsReport {
  readonly scenario: ScenarioName
  readonly title: string
  readonly figures: Readonly<Record<string, number>>
  readonly usage: Usage
}

interface Run extends Watcher {
  readonly options: RegionsOptions
  readonly cluster: RegionalCluster
}

const convergenceMs = 180_000
const healValueBytes = 410
const smallValueBytes = 512
/** Low enough that the latency of `far` is not that of a queue. */
const farOpsPerSecond = 100
/** Lets the last writes cross before the trees are read, which costs processor time. */
const spreadMs = 1000

type Scenario = (run: Run) => AsyncIterable<Omit<RegionsReport, 'scenario'>>
const scenarios: Record<ScenarioName, Scenario> = { writes, heal, idle, rest, far }

/** Runs each scenario on a cluster of its own. Rejects if a request fails or the replicas stay different. */
export async function runRegionsBenchmark(
  options: RegionsOptions,
  watcher: Watcher,
  onReport: (report: RegionsReport) => void
): Promise<void> {
  for (const scenario of options.scenarios) {
    const shape = scenario === 'rest' ? { regions: 1, nodesPerRegion: 3 } : {}
    const directory = await mkdtemp(join(options.directory, `${scenario}-`))
    await withRegions({ ...options, ...shape, directory }, watcher, async (cluster) => {
      const results = scenarios[scenario]({ ...watcher, options, cluster })
      for await (const result of results) onReport({ scenario, ...result })
    })
  }
}

async function* writes(run: Run) {
  const { keys = 10_000, valueBytes: sizes } = run.options
  await write(run, 'warm-up', keys, smallValueBytes)
  await converge(run)
  for (const valueBytes of sizes) {
    let seconds = 0
    const usage = await measure(run.cluster, async () => {
      seconds = await write(run, `bench-${valueBytes}`, keys, valueBytes)
      await sleep(spreadMs)
    })
    await converge(run)
    const figures = {
      'bytes across per byte written': usage.bytes / (keys * valueBytes),
      'CPU per write, ms': (usage.cpuSeconds * 1000) / keys,
      'writes per second': keys / seconds
    }
    yield { title: `${keys} writes of ${valueBytes} bytes`, figures, usage }
  }
}

async function* heal(run: Run) {
  const { cluster, options, progress, signal } = run
  const { keys = 2200 } = options
  const [cut = '', ...others] = cluster.regions
  await write(run, 'before', keys, healValueBytes)
  await converge(run)
  progress(`cutting off ${cut}`)
  await cluster.cutOff(cut)
  await waitFor(
    'the nodes to notice the cut',
    signal,
    async () => (await countDown(run)) === farPairs(cluster, cut)
  )
  await write(run, 'bench', keys, healValueBytes)
  progress(`reconnecting ${cut} to ${others.join(', ')}`)
  const usage = await measure(cluster, async () => {
    await cluster.restoreLines()
    await waitFor('the hints to be delivered', signal, () => hasNoHints(run))
    await converge(run)
  })
  const figures = { 'MB across': usage.bytes / 1e6, 'seconds until equal': usage.seconds }
  yield { title: `healing ${keys} rows of ${healValueBytes} bytes after a cut`, figures, usage }
}

async function* idle(run: Run) {
  const { keys = 2000 } = run.options
  const { nodes, regions } = run.cluster
  const usage = await measureIdle(run, keys)
  const pairs = Math.max(1, (regions.length * (regions.length - 1)) / 2)
  const figures = {
    'KB/s per pair of regions': usage.bytes / 1000 / usage.seconds / pairs,
    'disk per node, KB/min': ((usage.diskBytes / 1000 / usage.seconds) * 60) / nodes.length,
    'CPU per node, % of a core': (100 * usage.cpuSeconds) / usage.seconds / nodes.length
  }
  yield { title: `${nodes.length} idle nodes with ${keys} keys`, figures, usage }
}

async function* rest(run: Run) {
  const { keys = 100_000 } = run.options
  const usage = await measureIdle(run, keys)
  const figures = { 'CPU of all nodes, % of a core': (100 * usage.cpuSeconds) / usage.seconds }
  yield { title: `3 idle nodes in one region with ${keys} keys`, figures, usage }
}

async function* far(run: Run) {
  const { keys = 2000, roundTripsMs, lossPercent } = run.options
  await write(run, 'bench', keys, smallValueBytes)
  for (const roundTripMs of roundTripsMs) {
    const line = {
      roundTripMs,
      jitterMs: roundTripMs / 10,
      lossPercent: roundTripMs && lossPercent
    }
    yield await updateAcross(run, keys, line)
  }
  await converge(run)
}

/** Updates keys through the first region, and checks each second that all nodes see each other. */
async function updateAcross(run: Run, count: number, line: LineQuality) {
  const { cluster, options, progress } = run
  const title = `a round trip of ${line.roundTripMs} ms with ${line.lossPercent} % loss`
  progress(title)
  await cluster.degradeLines(line)
  const figures = {
    'read and write, p50, ms': 0,
    'read and write, p99, ms': 0,
    'peers seen as down': 0
  }
  const watch = async () => {
    for (let second = 0; second < options.seconds; second++) {
      await sleep(1000)
      figures['peers seen as down'] += await countDown(run)
    }
  }
  const update = async () => {
    const { p50Ms, p99Ms, errors } = await runLoad(
      {
        ...planOf(run, 'bench', smallValueBytes),
        urls: cluster.urls(cluster.regions[0]),
        operation: 'update',
        keys: count,
        rate: farOpsPerSecond,
        seconds: options.seconds
      },
      run.signal
    )
    if (Object.keys(errors).length > 0)
      throw new Error(`requests failed: ${describeErrors(errors)}`)
    figures['read and write, p50, ms'] = p50Ms
    figures['read and write, p99, ms'] = p99Ms
  }
  return { title, figures, usage: await measure(cluster, () => Promise.all([watch(), update()])) }
}

async function measureIdle(run: Run, keys: number): Promise<Usage> {
  const { cluster, options, progress, signal } = run
  await write(run, 'bench', keys, smallValueBytes)
  progress(`waiting ${options.settleSeconds} seconds, then measuring for ${options.seconds}`)
  await sleep(options.settleSeconds * 1000, undefined, { signal })
  const usage = await measure(cluster, () => sleep(options.seconds * 1000, undefined, { signal }))
  await converge(run)
  return usage
}

/** Writes new keys through all nodes, and returns the seconds that it took. */
async function write(run: Run, bucket: string, keys: number, valueBytes: number): Promise<number> {
  run.progress(`writing ${keys} keys of ${valueBytes} bytes to bucket ${bucket}`)
  const startMs = performance.now()
  await fillBucket({ ...planOf(run, bucket, valueBytes), keys, signal: run.signal })
  return (performance.now() - startMs) / 1000
}

function planOf({ cluster, options: { connections } }: Run, bucket: string, valueBytes: number) {
  const urls = cluster.urls()
  return { urls, bucket, valueBytes, connections, operation: 'put' } as const
}

async function converge({ cluster, signal }: Run): Promise<void> {
  const differing = await waitForEqualTrees(cluster.nodes, convergenceMs, signal)
  if (differing.length === 0) return
  throw new Error(`${differing.length} partitions still differ after ${convergenceMs / 1000} s`)
}

async function hasNoHints({ cluster }: Run): Promise<boolean> {
  for (const { client } of cluster.nodes) if ((await client.hints()).length > 0) return false
  return true
}

/** How many pairs of nodes there are in which the first sees the second as down. */
async function countDown({ cluster }: Run): Promise<number> {
  const views = await Promise.all(cluster.nodes.map(({ client }) => client.status()))
  return views.flatMap(({ cluster: { members } }) => members.filter(({ up }) => !up)).length
}

/** The number of ordered pairs of nodes of which exactly one is in the region. */
function farPairs(cluster: RegionalCluster, region: string): number {
  const inside = cluster.urls(region).length
  return 2 * inside * (cluster.nodes.length - inside)
}
