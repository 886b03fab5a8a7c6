/** Times each job that moves a whole data set. docs/how-to/size-a-cluster.md calculates with these figures. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { rm } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { sum } from '../../../core/lists.ts'
import type { Cluster } from '../cluster.ts'
import { row } from '../figures.ts'
import { readCpuMicros } from '../process-cpu.ts'
import { type FillBench, type FillOptions, fillBucketName, patientClient } from './bench-nodes.ts'
import { readChildrenCpuMicros } from './process-usage.ts'
import { runClone, waitUntilBack, whileRunning, withFullCluster } from './wiped-cluster.ts'
import { wipeThird } from './wiped-scenarios.ts'

/** In the order in which they run. The handover leaves two nodes, and the restore needs the backup and a new cluster. */
export const dataJobs = ['export', 'backup', 'clone', 'fill', 'handover', 'restore'] as const
type DataJob = (typeof dataJobs)[number]

interface JobRun {
  readonly job: DataJob
  readonly seconds: number
  /** Of the three nodes and the command together. */
  readonly cpuSeconds: number
}

const pollMs = 500
const newline = 0x0a

/** Runs the jobs one after the other on three nodes that each have all keys. Rejects if a job fails or misses a key. */
export async function runDataJobs(bench: FillBench): Promise<JobRun[]> {
  const { scenarios, progress, signal, receiverData: target } = bench
  const runs: JobRun[] = []
  const measure = async (job: DataJob, nodes: Cluster, work: () => Promise<unknown>) => {
    progress(job)
    // A node that has ended counts among the children.
    const cpuMicros = async () => {
      const each = await Promise.all(nodes.map(({ pid }) => readCpuMicros([pid])))
      return sum(each.map((micros) => micros ?? 0)) + (await readChildrenCpuMicros())
    }
    const [cpuBefore, startMs] = [await cpuMicros(), performance.now()]
    await work()
    const seconds = (performance.now() - startMs) / 1000
    runs.push({ job, seconds, cpuSeconds: ((await cpuMicros()) - cpuBefore) / 1e6 })
    progress(`  ${seconds.toFixed(1)} s`)
  }
  const wants = (job: DataJob) => scenarios.includes(job)

  const stopped = await withFullCluster(bench, async (nodes) => {
    if (wants('export')) await measure('export', nodes, () => exportAll(bench, nodes))
    if (wants('backup') || wants('restore'))
      await measure('backup', nodes, () => runCliJob(bench, nodes, 'backup', 'create', target))
    for (const job of (['clone', 'fill'] as const).filter(wants)) {
      await wipeThird(bench, nodes)
      await measure(job, nodes, async () => {
        if (job === 'clone') await runClone(bench, nodes[2], nodes[0])
        await nodes[2].start(signal)
        await waitUntilBack(bench, nodes[2])
      })
    }
    if (wants('handover')) await measure('handover', nodes, () => handOver(bench, nodes))
    return nodes
  })
  if (!wants('restore')) return runs
  for (const { options } of stopped) await rm(options.flags.data, { recursive: true })
  await whileRunning(bench, stopped, {}, async (nodes) => {
    await measure('restore', nodes, () => runCliJob(bench, nodes, 'backup', 'restore', target))
    const { keys } = await patientClient(nodes[0]).bucketSize(fillBucketName)
    if (keys !== bench.keys)
      throw new Error(`the restore has written ${keys} of ${bench.keys} keys`)
  })
  return runs
}

async function exportAll(bench: FillBench, nodes: Cluster): Promise<void> {
  const lines = await runCliJob(bench, nodes, 'export', fillBucketName)
  if (lines < bench.keys) throw new Error(`the export has ${lines} lines for ${bench.keys} keys`)
}

/** Lets the third node leave. The cluster keeps two replicas, so no node is filled, and the change consists of the handover. */
async function handOver({ signal }: FillBench, [first, , third]: Cluster): Promise<void> {
  const client = patientClient(first)
  await client.stageChange({ leave: [third.id], replicas: 2 })
  await client.commitChange((await client.planChange()).digest, { force: true })
  while ((await client.membership()).change !== null) await sleep(pollMs, undefined, { signal })
}

/** Runs `anneal` against the first node, and returns the number of lines that it has printed. */
export async function runCliJob(
  { program, signal }: FillBench,
  [{ url }]: Cluster,
  ...args: string[]
) {
  const child = spawn(process.execPath, [program, ...args, '--node', url], {
    stdio: ['ignore', 'pipe', 'inherit'],
    signal
  })
  let lines = 0
  child.stdout.on('data', (chunk: Buffer) => {
    for (let at = chunk.indexOf(newline); at >= 0; at = chunk.indexOf(newline, at + 1)) lines++
  })
  const [code] = await once(child, 'close')
  if (code !== 0) throw new Error(`anneal ${args.join(' ')} has ended with the code ${code}`)
  return lines
}

/** The rates count the values of one replica. */
export function formatDataJobs({ keys, valueBytes }: FillOptions, runs: readonly JobRun[]): string {
  const lines = runs.map(({ job, seconds, cpuSeconds }) =>
    row(
      job,
      [seconds, (keys * valueBytes) / 1e6 / seconds, cpuSeconds, (cpuSeconds * 1e6) / keys],
      1
    )
  )
  return [row('job', ['seconds', 'MB/s', 'CPU, s', 'CPU a key, µs']), ...lines].join('')
}
