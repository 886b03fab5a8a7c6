import type { Command } from 'commander'
import { prepareBucket } from '../../cli/bench/fill-bucket.ts'
import { wholeNumber } from '../../cli/common/options.ts'
import { waitForMembers } from '../../cli/common/wait-for.ts'
import type { NodeProcess } from '../../cli/demo/node-process.ts'
import { AnnealClient } from '../../client/index.ts'
import { type ClusterOptions, type Watcher, withNodes } from './cluster.ts'
import { row, spread } from './figures.ts'
import { readCpuMicros } from './process-cpu.ts'
import { addBenchOptions, benchOptions, runBenchmark } from './run-benchmark.ts'

interface ScaleOptions extends ClusterOptions {
  readonly members: number
  readonly keys: number
  readonly turns: number
  readonly seconds: number
  readonly warmupSeconds: number
  readonly connections: number
  readonly valueBytes: number
}

type ScaleReport = Awaited<ReturnType<typeof compare>>[number]

interface Side {
  readonly nodes: readonly NodeProcess[]
  readonly client: AnnealClient
}

const bucket = 'bench-scale'

export function registerScaleBench(bench: Command): void {
  const command = bench
    .command('scale')
    .description('measure the CPU time of a request on three members and on more')
    .option('--members <n>', 'members of the larger cluster', wholeNumber(4, 100), 12)
    .option('--keys <n>', 'keys in each cluster', wholeNumber(1, 1e9), 2000)
    .option('--turns <n>', 'runs of each cluster and workload', wholeNumber(1, 1000), 6)
    .option('--seconds <n>', 'the length of a run', wholeNumber(1, 3600), 3)
    .option('--warmup-seconds <n>', 'load before the first run', wholeNumber(0, 3600), 20)
  addBenchOptions(command).action(() => {
    const options = benchOptions<ScaleOptions>(command)
    return runBenchmark(command, options, async (watcher) => {
      const reports = await runScaleBenchmark(options, watcher)
      return { report: { reports }, text: reports.map(formatScaleReport).join('\n'), errors: {} }
    })
  })
}

/**
 * Measures the server CPU time of a call of the TypeScript client, on three members and on more. Both clusters run at once
 * and get the load in turns. Rejects if a call fails.
 */
function runScaleBenchmark(options: ScaleOptions, watcher: Watcher): Promise<ScaleReport[]> {
  const prepare = async (nodes: readonly NodeProcess[]): Promise<Side> => {
    const urls = nodes.map(({ url }) => url)
    await waitForMembers(nodes, watcher.signal)
    await prepareBucket(
      nodes.map(({ client }) => client),
      bucket,
      'lww'
    )
    return { nodes, client: new AnnealClient({ nodes: urls.slice(0, 1), timeoutMs: 60_000 }) }
  }
  return withNodes(3, options, watcher, (few) =>
    withNodes(options.members, options, watcher, async (many) =>
      compare(options, watcher, [await prepare(few), await prepare(many)])
    )
  )
}

async function compare(options: ScaleOptions, watcher: Watcher, sides: readonly [Side, Side]) {
  const reports = []
  for (const workload of ['put', 'get'] as const) {
    const run = (side: Side, seconds: number) =>
      measure(options, side, workload, seconds, watcher.signal)
    watcher.progress(`${workload}: warming up, then ${options.turns} turns`)
    for (const side of sides) await run(side, options.warmupSeconds)
    const micros: [number[], number[]] = [[], []]
    for (let turn = 0; turn < options.turns; turn++) {
      for (const side of turn % 2 === 0 ? ([0, 1] as const) : ([1, 0] as const))
        micros[side].push(await run(sides[side], options.seconds))
    }
    const [few, many] = micros
    const ratio = spread(many.map((one, turn) => one / (few[turn] ?? Number.NaN)))
    reports.push({
      workload,
      members: options.members,
      few: spread(few),
      many: spread(many),
      ratio
    })
  }
  return reports
}

/** Returns the microseconds of CPU time that all nodes together spend on one call. NaN on systems other than Linux. */
async function measure(
  { keys, connections, valueBytes }: ScaleOptions,
  { nodes, client }: Side,
  workload: 'put' | 'get',
  seconds: number,
  signal: AbortSignal
): Promise<number> {
  const cpuMicros = async () => (await readCpuMicros(nodes.map(({ pid }) => pid))) ?? Number.NaN
  const value = crypto.getRandomValues(new Uint8Array(Math.min(valueBytes, 65_536)))
  const body = Buffer.alloc(valueBytes, valueBytes === 0 ? 0 : value)
  const before = await cpuMicros()
  const endMs = performance.now() + seconds * 1000
  let calls = 0
  const work = async () => {
    while (performance.now() < endMs) {
      signal.throwIfAborted()
      const key = `k${calls++ % keys}`
      await (workload === 'put' ? client.put(bucket, key, body) : client.get(bucket, key))
    }
  }
  await Promise.all(Array.from({ length: connections }, work))
  return ((await cpuMicros()) - before) / calls
}

function formatScaleReport({ workload, members, few, many, ratio }: ScaleReport): string {
  const line = (label: string, figure: ScaleReport['ratio'], digits: number) =>
    figure === null ? '' : row(`  ${label}`, [figure.median, figure.min, figure.max], digits)
  return [
    row(workload, ['median', 'min', 'max']),
    line('server CPU, us, 3 members', few, 1),
    line(`server CPU, us, ${members} members`, many, 1),
    line(`${members} / 3, by turn`, ratio, 2)
  ].join('')
}
