import type { Command } from 'commander'
import { fillBucket, prepareBucket } from '../../cli/bench/fill-bucket.ts'
import { keyName } from '../../cli/bench/keys.ts'
import { type LoadConnection, withLoadConnections } from '../../cli/bench/load-connection.ts'
import type { ErrorCounts } from '../../cli/bench/run-load.ts'
import { wholeNumber } from '../../cli/common/options.ts'
import { waitForMembers } from '../../cli/common/wait-for.ts'
import type { NodeProcess } from '../../cli/demo/node-process.ts'
import { loadPartitionOf } from '../../client/ring-position.ts'
import type { ClientRing } from '../../server/api/status-api.ts'
import { type ClusterOptions, type Watcher, withNodes } from './cluster.ts'
import { row, spread } from './figures.ts'
import { readCpuMicros } from './process-cpu.ts'
import { addBenchOptions, benchOptions, runBenchmark } from './run-benchmark.ts'

interface ScaleOptions extends ClusterOptions {
  readonly groups: number
  readonly keys: number
  readonly turns: number
  readonly seconds: number
  readonly warmupSeconds: number
  readonly connections: number
  readonly valueBytes: number
}

interface ScaleBench extends ScaleOptions, Watcher {
  readonly errors: ErrorCounts
}

/** A node, and the keys that it gets in each routing. */
interface Target {
  readonly node: NodeProcess
  readonly keys: Readonly<Record<Workload['routing'], readonly number[]>>
}

type Workload = (typeof workloads)[number]
type ScaleReport = Awaited<ReturnType<typeof compare>>[number]

const bucket = 'bench-scale'
/** `direct` sends each key to its first replica, as the clients do. `any` is what a load balancer and Redis clients do. */
const workloads = [
  { operation: 'put', routing: 'direct' },
  { operation: 'put', routing: 'any' },
  { operation: 'get', routing: 'direct' },
  { operation: 'get', routing: 'any' }
] as const

export function registerScaleBench(bench: Command): void {
  const command = bench
    .command('scale')
    .description('compare the CPU time of a request in one large cluster and in clusters of three')
    .option('--groups <n>', 'clusters of three, and a third of the members', wholeNumber(2, 33), 4)
    .option('--keys <n>', 'keys in each cluster', wholeNumber(1000, 1e7), 2000)
    .option('--turns <n>', 'runs of each side and workload', wholeNumber(1, 1000), 3)
    .option('--seconds <n>', 'the length of a run', wholeNumber(1, 3600), 5)
    .option(
      '--warmup-seconds <n>',
      'load of each side and workload before its turns',
      wholeNumber(0, 3600),
      25
    )
  addBenchOptions(command, { valueBytes: 256, connections: 32 }).action(() => {
    const options = benchOptions<ScaleOptions>(command)
    return runBenchmark(command, options, async (watcher) => {
      const scale = { ...options, ...watcher, errors: {} }
      const reports = await withClusters(scale, [3 * scale.groups], (large) =>
        withClusters(scale, Array(scale.groups).fill(3), (small) => compare(scale, large, small))
      )
      return {
        report: { reports },
        text: reports.map(formatScaleReport).join('\n'),
        errors: scale.errors
      }
    })
  })
}

/** Runs `work` on the nodes of new clusters of these sizes, each of which has all keys. */
function withClusters<T>(
  bench: ScaleBench,
  [size, ...others]: readonly number[],
  work: (targets: readonly Target[]) => Promise<T>
): Promise<T> {
  if (size === undefined) return work([])
  return withNodes(size, bench, bench, async (nodes) => {
    const targets = await prepare(bench, nodes)
    return withClusters(bench, others, (more) => work([...targets, ...more]))
  })
}

async function prepare(bench: ScaleBench, nodes: readonly NodeProcess[]): Promise<Target[]> {
  const urls = nodes.map(({ url }) => url)
  await waitForMembers(nodes, bench.signal)
  await prepareBucket(
    nodes.map(({ client }) => client),
    bucket,
    'lww'
  )
  await fillBucket({ ...bench, urls, bucket, operation: 'put' })
  const response = await fetch(`${urls[0]}/ring`)
  const { members, partitions } = (await response.json()) as ClientRing
  const partitionOf = await loadPartitionOf()
  const any = Array.from({ length: bench.keys }, (_, key) => key)
  const byOwner = Map.groupBy(any, (key) => {
    const [owner = 0] = partitions[partitionOf(bucket, keyName(key), partitions.length)] ?? []
    return members[owner]?.id
  })
  return nodes.map((node) => ({ node, keys: { any, direct: byOwner.get(node.id) ?? [] } }))
}

/** Both sides have the same number of processes and connections, so that they share the cores alike. They take turns. */
async function compare(bench: ScaleBench, large: readonly Target[], small: readonly Target[]) {
  const sides = [large, small].map((targets) => ({ targets, micros: [] as number[] }))
  const reports = []
  for (const workload of workloads) {
    bench.progress(
      `${workload.operation}, ${workload.routing}: warming up, then ${bench.turns} turns`
    )
    for (const { targets } of sides) await measure(bench, targets, workload, bench.warmupSeconds)
    for (let turn = 0; turn < bench.turns; turn++) {
      for (const { targets, micros } of sides.reverse())
        micros.push(await measure(bench, targets, workload, bench.seconds))
    }
    const [one = [], many = []] = [large, small].map((targets) =>
      sides.find((side) => side.targets === targets)?.micros.splice(0)
    )
    const ratio = spread(one.map((micros, turn) => micros / (many[turn] ?? Number.NaN)))
    reports.push({
      ...workload,
      members: large.length,
      large: spread(one),
      small: spread(many),
      ratio
    })
  }
  return reports
}

/** Returns the microseconds of CPU time that all nodes together spend on one request. NaN on systems other than Linux. */
function measure(
  { connections, valueBytes, signal, errors }: ScaleBench,
  targets: readonly Target[],
  { operation, routing }: Workload,
  seconds: number
): Promise<number> {
  const cpuMicros = async () =>
    (await readCpuMicros(targets.map(({ node }) => node.pid))) ?? Number.NaN
  const urls = targets.map(({ node }) => node.url)
  const load = { urls, connections: connections * urls.length, bucket, valueBytes }
  return withLoadConnections(load, async (opened) => {
    const before = await cpuMicros()
    const endMs = performance.now() + seconds * 1000
    let requests = 0
    const drive = async (connection: LoadConnection, index: number) => {
      const keys = targets[index % targets.length]?.keys[routing] ?? []
      while (performance.now() < endMs) {
        signal.throwIfAborted()
        const failure = await connection.perform(
          operation,
          keys[Math.floor(Math.random() * keys.length)] ?? 0
        )
        if (failure === null) requests++
        else errors[failure] = (errors[failure] ?? 0) + 1
      }
    }
    await Promise.all(opened.map(drive))
    return ((await cpuMicros()) - before) / requests
  })
}

function formatScaleReport({
  operation,
  routing,
  members,
  large,
  small,
  ratio
}: ScaleReport): string {
  const line = (label: string, figure: ScaleReport['ratio'], digits: number) =>
    figure === null ? '' : row(`  ${label}`, [figure.median, figure.min, figure.max], digits)
  return [
    row(`${operation}, ${routing}`, ['median', 'min', 'max']),
    line(`CPU, us, one cluster of ${members}`, large, 0),
    line(`CPU, us, ${members / 3} clusters of 3`, small, 0),
    line('ratio, by turn', ratio, 2)
  ].join('')
}
