import { Option } from 'commander'
import { tokenFromEnvironment } from '../../client/index.ts'
import { tlsFromEnvironment } from '../../client/tls.ts'
import { valueBytesCeiling } from '../../core/limits.ts'
import { amount } from '../../core/wording.ts'
import { addCommand, type CliCommand, type Invocation } from '../common/command.ts'
import { failedExit } from '../common/exit.ts'
import { table } from '../common/format.ts'
import { listOf, secondsFrom, wholeNumber } from '../common/options.ts'
import { type KeyDistribution, keyCountMax, keyDistributions } from './keys.ts'
import type { LoadOperation, LoadTarget } from './load-connection.ts'
import type { LoadResult } from './run-load.ts'

/** Blind writes would pile up as siblings, so their bucket keeps only the last write. */
const lww = { bucket: 'bench-put', type: 'lww', operation: 'put' } as const
const siblings = { bucket: 'bench-update', type: 'siblings', operation: 'upsert' } as const

interface Workload {
  /** The bucket, and how it is filled. */
  readonly data: typeof lww | typeof siblings
  readonly operation: LoadOperation
  /** The fraction of the operations that are gets instead. */
  readonly readShare?: number
}

/** The letters name the workloads of B. Cooper et al., "Benchmarking Cloud Serving Systems with YCSB", 2010. */
const workloads = {
  put: { data: lww, operation: 'put' },
  get: { data: lww, operation: 'get' },
  update: { data: siblings, operation: 'update' },
  a: { data: lww, operation: 'put', readShare: 0.5 },
  b: { data: lww, operation: 'put', readShare: 0.95 },
  c: { data: lww, operation: 'get' },
  f: { data: lww, operation: 'update', readShare: 0.5 }
} as const

type WorkloadName = keyof typeof workloads

interface BenchOptions {
  readonly workloads: readonly WorkloadName[]
  readonly distribution: KeyDistribution
  readonly keys: number
  readonly valueBytes: number
  readonly connections: number
  readonly rate?: number
  readonly seconds: number
  readonly warmupSeconds: number
}

export function registerBench(program: CliCommand): void {
  const names = Object.keys(workloads) as WorkloadName[]
  addCommand(program, 'bench', {
    summary: 'measure the throughput and latency of a running cluster',
    details: `The command writes every key once, and then runs each workload. Its buckets ${lww.bucket} and ${siblings.bucket} remain afterwards.`,
    examples: ['bench', 'bench --workloads a,b,c,f --distribution zipfian --rate 2000']
  })
    .option('--workloads <list>', "any of put, get, update, and YCSB's a, b, c, f", listOf(names), [
      'put',
      'get'
    ])
    .addOption(
      new Option('--distribution <name>', 'how keys are chosen')
        .choices(Object.keys(keyDistributions))
        .default('uniform')
    )
    .option('--keys <n>', 'the number of keys', wholeNumber(1, keyCountMax), 100_000)
    .option('--value-bytes <n>', 'the size of a value', wholeNumber(0, valueBytesCeiling), 256)
    .option('--connections <n>', 'concurrent connections', wholeNumber(1, 10_000), 64)
    .option('--seconds <n>', 'the time to measure each workload', secondsFrom(0.1), 10)
    .option('--warmup-seconds <n>', 'unmeasured load before each workload', secondsFrom(0), 5)
    .option('--rate <n>', 'operations per second (default: full speed)', wholeNumber(1, 1e6))
    .clusterAction<BenchOptions>(bench, { usesOnlyGivenNodes: true })
}

async function bench(invocation: Invocation<BenchOptions>): Promise<void> {
  const { fillBucket, prepareBucket } = await import('./fill-bucket.ts')
  const { describeErrors, runLoad } = await import('./run-load.ts')
  const { client, connection, options, terminal, print } = invocation
  const progress = (step: string) => terminal.err(`${step}\n`)
  const { keys, distribution, rate } = options
  const targetFor = (bucket: string): LoadTarget => ({
    urls: client.nodes,
    connections: options.connections,
    bucket,
    valueBytes: options.valueBytes,
    token: tokenFromEnvironment(terminal.env),
    tls: tlsFromEnvironment(terminal.env)
  })
  const clients = client.nodes.map((url) => connection.clientFor({ nodes: [url] }))
  const buckets = new Set(options.workloads.map((name) => workloads[name].data))
  for (const { bucket, type, operation } of buckets) {
    progress(`writing ${amount(keys, 'key')} to bucket ${bucket}`)
    await prepareBucket(clients, bucket, type)
    const onProgress = (written: number) => progress(`wrote ${written} of ${amount(keys, 'key')}`)
    await fillBucket({ ...targetFor(bucket), keys, operation, onProgress })
  }

  const results: (LoadResult & { readonly workload: WorkloadName })[] = []
  for (const workload of options.workloads) {
    const { data, operation, readShare = 0 }: Workload = workloads[workload]
    const plan = { ...targetFor(data.bucket), operation, readShare, keys, distribution, rate }
    progress(`${workload}: warming up for ${options.warmupSeconds} s`)
    await runLoad({ ...plan, seconds: options.warmupSeconds })
    progress(`${workload}: measuring for ${options.seconds} s`)
    const result = await runLoad({ ...plan, seconds: options.seconds })
    results.push({ workload, ...result })
  }
  const head = ['workload', 'ops/s', 'p50 ms', 'p99 ms', 'p99.9 ms', 'max ms', 'errors']
  const rows = results.map(({ workload, opsPerSecond, p50Ms, p99Ms, p999Ms, maxMs, errors }) => [
    workload,
    opsPerSecond.toFixed(0),
    ...[p50Ms, p99Ms, p999Ms, maxMs].map((ms) => ms.toFixed(2)),
    describeErrors(errors)
  ])
  await print({ workloads: results }, () => table(head, rows))
  if (results.some(({ errors }) => Object.keys(errors).length > 0)) {
    throw failedExit('some operations failed')
  }
}
