import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { keyName } from '../../../cli/bench/keys.ts'
import { readTrees } from '../../../cli/demo/differing-partitions.ts'
import { NodeProcess } from '../../../cli/demo/node-process.ts'
import { AnnealClient } from '../../../client/index.ts'
import { sum } from '../../../core/lists.ts'
import { withAnyPorts } from '../../../server/process/any-port.ts'
import { parseMetrics } from '../../support/parse-metrics.ts'
import type { ClusterOptions, Watcher } from '../cluster.ts'

export const fillBucketName = 'bench-fill'
/** With these settings, a stale replica stays stale until the benchmark repairs it. */
export const noHealing = { ANNEAL_HINTS__ENABLED: 'false', ANNEAL_REPAIR__ENABLED: 'false' }

export interface FillOptions extends ClusterOptions {
  readonly scenarios: readonly string[]
  /** The scenarios with a wiped node among three. They replace `scenarios`, and `true` means all. */
  readonly wiped?: readonly string[] | true
  readonly runs: number
  readonly keys: number
  readonly valueBytes: number
  readonly connections: number
  /** How long the clients are measured before a clone. */
  readonly loadSeconds: number
  /** The directory in which the template outlives the benchmark. */
  readonly keep?: string
  readonly cold?: boolean
  readonly verify?: boolean
}

export interface FillBench extends FillOptions, Watcher {
  /** The pristine files of the loaded node. */
  readonly template: string
  /** The data directory of the node that has the rows. */
  readonly sourceData: string
  /** The data directory of the node, or of the plain LevelDB, that receives them. */
  readonly receiverData: string
}

export interface NodePair {
  readonly source: NodeProcess
  readonly receiver: NodeProcess
}

/** A saturated node on a slow disk may need longer than the client's usual ten seconds. */
const patienceMs = 60_000
const batchBytes = 512 * 1024
const batchesInFlight = 4
const retryMs = 100
const retriesMax = 600
const progressMs = 10_000

/** Runs `work` on two nodes that are not started yet, and stops them afterwards. The source is a cluster of its own. */
export async function withPair<T>(
  bench: FillBench,
  work: (pair: NodePair) => Promise<T>
): Promise<T> {
  const addresses = await withAnyPorts(Array(4).fill('127.0.0.1:0'))
  const create = (index: number, data: string) => {
    const [http = '', peer = ''] = addresses.slice(2 * index)
    const flags = { id: `n${index + 1}`, data, http, peer, seeds: addresses[1] ?? '' }
    const env = {
      ANNEAL_LOG__LEVEL: 'warn',
      ...process.env,
      ANNEAL_CLUSTER__EXPECTED_NODES: '1',
      ANNEAL_REPLICATION__N: '1'
    }
    return new NodeProcess({ program: bench.program, flags, env })
  }
  const pair = { source: create(0, bench.sourceData), receiver: create(1, bench.receiverData) }
  try {
    return await work(pair)
  } finally {
    await Promise.all([pair.source.stop('SIGKILL'), pair.receiver.stop('SIGKILL')])
  }
}

/** Returns the same node with further settings. */
export function withSettings({ options }: NodeProcess, env: NodeJS.ProcessEnv): NodeProcess {
  return new NodeProcess({ ...options, env: { ...options.env, ...env } })
}

/** Runs a repair on a node, and returns its outcome with the duration that the node reports. */
export async function runRepair(
  node: NodeProcess,
  mode: 'incremental' | 'full',
  signal: AbortSignal
) {
  const client = patientClient(node)
  let run = await client.repairRun(await client.startRepair({ mode }))
  for (let pollMs = 20; run.state === 'running'; pollMs = Math.min(pollMs * 1.5, 500)) {
    await sleep(pollMs, undefined, { signal })
    run = await client.repairRun(run.id)
  }
  if (run.state !== 'done') throw new Error(`repair ${run.state}: ${run.reason}`)
  const seconds = (Date.parse(run.finishedAt ?? run.startedAt) - Date.parse(run.startedAt)) / 1000
  return { ...run, seconds }
}

export function patientClient({ url }: NodeProcess): AnnealClient {
  return new AnnealClient({ nodes: [url], ringAware: false, timeoutMs: patienceMs })
}

/** Starts a node, and waits until it has loaded its trees and has no compaction left. */
export async function startAtRest(node: NodeProcess, signal: AbortSignal): Promise<void> {
  await node.start(signal)
  await readTrees([node], signal)
  await waitForCompactions(node, signal)
}

export async function waitForCompactions(node: NodeProcess, signal: AbortSignal): Promise<void> {
  while ((await patientClient(node).compaction()).storage.compactionDebtBytes > 0) {
    await sleep(500, undefined, { signal })
  }
}

/** Returns the counters of all repair sessions since the node started. */
export async function readShipped(node: NodeProcess) {
  const samples = [...parseMetrics(await node.client.metrics()).samples]
  const total = (name: string) =>
    sum(samples.map(([id, count]) => (id.startsWith(`anneal_repair_${name}_total`) ? count : 0)))
  return {
    rowsShipped: total('rows_received') + total('rows_sent'),
    rowsRead: total('rows_read'),
    indexBytes: total('index_bytes'),
    dataBytes: total('data_received_bytes') + total('data_sent_bytes')
  }
}

/** Gives new random values to `count` keys, which are spread evenly over all keys. One replica suffices. */
export async function writeKeys(bench: FillBench, node: NodeProcess, count: number): Promise<void> {
  const batchKeys = Math.ceil(batchBytes / (bench.valueBytes + 1024))
  let started = 0
  const drive = async (): Promise<void> => {
    while (started < count) {
      const keys = Array.from({ length: Math.min(batchKeys, count - started) }, () =>
        keyName(Math.floor((started++ * bench.keys) / count))
      )
      await writeBatch(bench, node, keys)
    }
  }
  const progress = setInterval(() => bench.progress(`  ${started} of ${count} keys`), progressMs)
  try {
    await Promise.all(Array.from({ length: batchesInFlight }, drive))
  } finally {
    clearInterval(progress)
  }
}

/** Repeats the writes that an overloaded node refuses, for about a minute. */
async function writeBatch(bench: FillBench, node: NodeProcess, keys: readonly string[]) {
  const { valueBytes, signal } = bench
  const values = randomBytes(keys.length * valueBytes)
  let puts = keys.map((key, index) => {
    const value = values.subarray(index * valueBytes, (index + 1) * valueBytes)
    return { op: 'put', bucket: fillBucketName, key, value } as const
  })
  for (let retries = 0; ; retries++) {
    const results = await node.client.batch(puts, { w: 1, timeoutMs: patienceMs, signal })
    const failure = results.find(({ status }) => status >= 400)
    if (failure === undefined) return
    if (retries === retriesMax || ![429, 503].includes(failure.status)) {
      throw new Error(`${node.id} refused a write with ${failure.status}: ${failure.detail}`)
    }
    puts = puts.filter((_, index) => (results[index]?.status ?? 0) >= 400)
    await sleep(retryMs, undefined, { signal })
  }
}
