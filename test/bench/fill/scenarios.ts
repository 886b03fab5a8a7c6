import { rmSync } from 'node:fs'
import { mkdir, mkdtemp } from 'node:fs/promises'
import { join } from 'node:path'
import { waitForMembers } from '../../../cli/common/wait-for.ts'
import { readTrees } from '../../../cli/demo/differing-partitions.ts'
import { sum } from '../../../core/lists.ts'
import { type Watcher, waitForEqualTrees } from '../cluster.ts'
import { proveEqual, sampleKeys } from '../repair/prove-equal.ts'
import {
  type FillBench,
  type FillOptions,
  fillBucketName,
  type NodePair,
  noHealing,
  readShipped,
  runRepair,
  startAtRest,
  waitForCompactions,
  withPair,
  withSettings,
  writeKeys
} from './bench-nodes.ts'
import { measureJoin } from './measure-join.ts'
import { measurePlainCopy } from './plain-copy.ts'
import { watchUsage, writtenBytesOf } from './process-usage.ts'
import type { FillRun } from './report.ts'
import { fromTemplate, prepareTemplate } from './template.ts'

const convergenceMs = 10_000

/** Loads one node, and runs the scenarios on it in turns. Rejects if a node fails, or if the replicas differ. */
export function runFillBenchmark(options: FillOptions, watcher: Watcher): Promise<FillRun[]> {
  return withBench(options, watcher, async (bench) => {
    await prepareTemplate(bench)
    const runs: FillRun[] = []
    for (let run = 1; run <= options.runs; run++) {
      const progress = (step: string) => watcher.progress(`run ${run}: ${step}`)
      runs.push(...(await runTurn({ ...bench, progress })))
    }
    return runs
  })
}

/** Runs `work` with the directories of a benchmark, and then removes those that are not kept. */
export async function withBench<T>(
  options: FillOptions,
  watcher: Watcher,
  work: (bench: FillBench) => Promise<T>
): Promise<T> {
  const parent = options.keep ?? options.directory
  await mkdir(parent, { recursive: true })
  const scratch = await mkdtemp(join(parent, 'anneal-bench-'))
  const kept = options.keep ?? scratch
  const removeScratch = () => rmSync(scratch, { recursive: true, force: true, maxRetries: 3 })
  const bench = {
    ...options,
    ...watcher,
    template: join(kept, 'fill-template'),
    sourceData: join(kept, 'fill-source'),
    receiverData: join(scratch, 'fill-receiver')
  }
  process.on('exit', removeScratch)
  try {
    return await work(bench)
  } finally {
    removeScratch()
    process.off('exit', removeScratch)
  }
}

async function runTurn(bench: FillBench): Promise<FillRun[]> {
  const { scenarios, progress, signal } = bench
  const runs: FillRun[] = []
  const record = (run: FillRun) => {
    progress(`${run.scenario} took ${run.seconds.toFixed(1)} s for ${run.rows} rows`)
    runs.push(run)
  }
  if (scenarios.includes('copy')) record(await fromTemplate(bench, () => measurePlainCopy(bench)))
  // A repair needs a filled replica, so the repairs continue with the nodes of the idle fill.
  const repairs = scenarios.filter((name) => name.endsWith('%'))
  if (scenarios.includes('idle') || repairs.length > 0) {
    progress('idle')
    await fromTemplate(bench, () =>
      withPair(bench, async (pair) => {
        await startAtRest(pair.source, signal)
        record({ scenario: 'idle', ...(await measureJoin(bench, pair)) })
        await requireEqual(bench, pair, 'idle')
        await Promise.all([pair.source.stop(), pair.receiver.stop()])
        for (const scenario of repairs) record(await measureRepair(bench, pair, scenario))
      })
    )
  }
  return runs
}

/** Overwrites a share of the keys while the receiver is down, and repairs it. Both nodes are stopped before and after. */
async function measureRepair(
  bench: FillBench,
  stopped: NodePair,
  scenario: string
): Promise<FillRun> {
  const { progress, signal } = bench
  const source = withSettings(stopped.source, noHealing)
  const receiver = withSettings(stopped.receiver, noHealing)
  const rows = Math.round((bench.keys * Number.parseInt(scenario, 10)) / 100)
  try {
    progress(`${scenario}: overwriting ${rows} keys`)
    await Promise.all([source.start(signal), receiver.start(signal)])
    await receiver.stop()
    await writeKeys(bench, source, rows)
    await waitForCompactions(source, signal)
    await startAtRest(receiver, signal)
    await waitForMembers([source, receiver], signal)
    progress(`${scenario}: repairing`)
    const writtenBefore = await writtenBytesOf(receiver.pid)
    const watches = await Promise.all([watchUsage(source.pid), watchUsage(receiver.pid)])
    const { seconds } = await runRepair(receiver, 'incremental', signal)
    const usage = { source: await watches[0](), receiver: await watches[1]() }
    await waitForCompactions(receiver, signal)
    const writtenBytes = (await writtenBytesOf(receiver.pid)) - writtenBefore
    const shipped = { ...(await readShipped(receiver)), rowsNeeded: rows }
    await requireEqual(bench, { source, receiver }, scenario)
    const bytes = rows * bench.valueBytes
    return { scenario, seconds, rows, bytes, writtenBytes, ...usage, shipped }
  } finally {
    await Promise.all([source.stop(), receiver.stop()])
  }
}

async function requireEqual(bench: FillBench, { source, receiver }: NodePair, scenario: string) {
  const { keys, signal } = bench
  const differing = await waitForEqualTrees([source, receiver], convergenceMs, signal)
  if (differing.length > 0) throw new Error(`${differing.length} trees differ after ${scenario}`)
  const rows = sum((await readTrees([receiver], signal)).map((tree) => tree.keys))
  if (rows !== keys) throw new Error(`the receiver has ${rows} of ${keys} rows after ${scenario}`)
  if (!bench.verify) return
  const proof = await proveEqual([source, receiver], fillBucketName, sampleKeys(keys), signal)
  if (!proof.equal) throw new Error(`after ${scenario}, ${proof.findings.join('; ')}`)
}
