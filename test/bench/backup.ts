import { randomBytes } from 'node:crypto'
import { mkdir, mkdtemp, rm } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { keyName } from '../../cli/bench/keys.ts'
import { addErrors, describeErrors } from '../../cli/bench/statistics.ts'
import { waitForMembers } from '../../cli/demo/wait-for.ts'
import { AnnealClient } from '../../client/index.ts'
import { prepareBucket, type Watcher, withCluster } from './cluster.ts'
import { row } from './figures.ts'
import { GeneratorPool } from './generator/pool.ts'
import { readCpuMicros } from './process-cpu.ts'
import {
  type ForegroundOptions,
  prepareForeground,
  summarizePhase,
  underLoad
} from './repair/foreground.ts'

export interface BackupOptions extends ForegroundOptions {
  readonly keys: number
  readonly changes: number
  readonly phaseSeconds: number
}

export type BackupReport = Awaited<ReturnType<typeof runBackupBenchmark>>

const bucket = 'bench-backup'
const pollMs = 100
const batchBytes = 256 * 1024

/**
 * Measures a first backup under load, a second one after some changes, a check, a full backup without load, and its
 * restore into a new cluster. Rejects if one of them fails.
 */
export async function runBackupBenchmark(
  options: BackupOptions,
  generator: GeneratorPool,
  watcher: Watcher
) {
  await mkdir(options.directory, { recursive: true })
  const target = resolve(await mkdtemp(join(options.directory, 'anneal-bench-backup-')))
  const onNewCluster = <T>(work: (run: Run) => Promise<T>) =>
    withCluster(options, watcher, async (cluster) => {
      await waitForMembers(cluster, watcher.signal)
      const urls = cluster.map(({ url }) => url)
      const pids = cluster.map(({ pid }) => pid)
      return work({ ...watcher, options, generator, urls, pids, target, client: cluster[0].client })
    })
  try {
    const backups = await onNewCluster(measure)
    const restore = await onNewCluster((run) => {
      run.progress('restoring into a new cluster')
      return runJob(run, 'restore')
    })
    return { ...backups, restore }
  } finally {
    await rm(target, { recursive: true, force: true })
  }
}

interface Run extends Watcher {
  readonly options: BackupOptions
  readonly generator: GeneratorPool
  readonly urls: readonly string[]
  readonly pids: readonly number[]
  readonly target: string
  readonly client: AnnealClient
}

async function measure(run: Run) {
  const { options, generator, urls, progress, signal } = run
  const { keys, seed } = options
  const loadRate = Math.ceil(options.loadRate / 2)
  const writes = await prepareForeground(generator, { ...options, loadRate, urls }, signal)
  progress(`writing ${keys} keys`)
  await prepareBucket(urls, bucket, 'lww', signal)
  await fill(run, keys)
  const reads = {
    ...writes,
    operation: 'get',
    bucket,
    keys: { kind: 'random', count: keys, seed }
  } as const
  const readers = new GeneratorPool(1, signal)
  const written = await underLoad(generator, writes, (phaseOfWrites) =>
    underLoad(readers, reads, async (phaseOfReads) => {
      const phase = <T>(name: string, work: () => Promise<T>) => {
        progress(name)
        return phaseOfWrites(name, () => phaseOfReads(name, work))
      }
      const wait = () => sleep(options.phaseSeconds * 1000, undefined, { signal })
      // LevelDB is still compacting the keys at first.
      await phase('warm-up', wait)
      await phase('load alone', wait)
      return phase('first backup', () => runJob(run, 'create'))
    })
  ).finally(() => readers.stop())
  progress(`second backup, after ${options.changes} changes`)
  // This backup holds the changes since the first.
  await runJob(run, 'create')
  await fill(run, Math.min(keys, options.changes))
  const second = await runJob(run, 'create')
  progress('verifying')
  const verify = await runJob(run, 'verify')
  progress('full backup, without load')
  const full = await runJob(run, 'create', { full: true })
  const latencies = ({ phases }: Pick<typeof written, 'phases'>) => ({
    before: summarizePhase(phases, 'load alone'),
    during: summarizePhase(phases, 'first backup')
  })
  const read = written.result
  const jobs = { first: read.result, second, verify, full }
  return {
    ...jobs,
    writes: latencies(written),
    reads: latencies(read),
    errors: addErrors([written, read])
  }
}

/** The load generator repeats its values, which a backup would compress. */
async function fill({ urls, options, signal }: Run, keys: number): Promise<void> {
  const { valueBytes } = options
  const batchKeys = Math.min(250, Math.ceil(batchBytes / (valueBytes + 1)))
  let next = 0
  const write = async (url: string) => {
    const client = new AnnealClient({ nodes: [url], timeoutMs: 60_000 })
    while (next < keys) {
      const operations = Array.from({ length: Math.min(batchKeys, keys - next) }, () => {
        return { op: 'put', bucket, key: keyName(next++), value: randomBytes(valueBytes) } as const
      })
      const failed = (await client.batch(operations, { signal })).find(
        ({ status }) => status >= 300
      )
      if (failed !== undefined) throw new Error(`a write failed with status ${failed.status}`)
    }
  }
  await Promise.all([...urls, ...urls].map(write))
}

async function runJob(
  { client, target, pids, signal }: Run,
  action: 'create' | 'verify' | 'restore',
  request: { readonly full?: boolean } = {}
) {
  const cpuBefore = await readCpuMicros(pids)
  let job = await client.startBackupJob(action, { target, ...request })
  while (job.finishedAt === null) {
    await sleep(pollMs, undefined, { signal })
    job = await client.backupJob(job.id)
  }
  if (job.state !== 'done') throw new Error(`backup ${action} failed: ${job.reason}`)
  const { rows, rowsSent, bytes } = job
  const cpuAfter = await readCpuMicros(pids)
  return {
    rows,
    rowsSent,
    bytes,
    cpuSeconds: cpuBefore === null || cpuAfter === null ? null : (cpuAfter - cpuBefore) / 1e6,
    seconds: (Date.parse(job.finishedAt) - Date.parse(job.startedAt)) / 1000
  }
}

export function formatBackupReport(report: BackupReport) {
  const { first, second, verify, full, restore, writes, reads, errors } = report
  return [
    'first backup, under load\n',
    row('  rows, bytes', [first.rows, first.bytes]),
    row('  seconds', [first.seconds], 1),
    row('  rows per second', [first.rows / first.seconds]),
    row('  p99 of writes before, during, ms', [writes.before.p99Ms, writes.during.p99Ms], 1),
    row('  p99 of reads before, during, ms', [reads.before.p99Ms, reads.during.p99Ms], 1),
    'second backup\n',
    row('  rows sent, bytes', [second.rowsSent, second.bytes]),
    row('  seconds', [second.seconds], 1),
    row('  per cent of the first', [(100 * second.bytes) / first.bytes], 2),
    row('verify, rows per second', [verify.rows / verify.seconds]),
    'full backup, restore\n',
    row('  seconds', [full.seconds, restore.seconds], 1),
    row('  CPU seconds of all nodes', [full.cpuSeconds ?? '-', restore.cpuSeconds ?? '-'], 1),
    row('errors', [describeErrors(errors)])
  ].join('')
}
