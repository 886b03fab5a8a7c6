/** What `tail` and `heal` share: three loaded nodes with the default settings, on which two programs take turns beside an open loop. */
import { cp, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { createHistogram } from 'node:perf_hooks'
import { prepareBucket } from '../../cli/bench/fill-bucket.ts'
import { sum } from '../../core/lists.ts'
import { runCommand } from '../support/run-command.ts'
import { fillInBatches } from './batch-fill.ts'
import type { Cluster } from './cluster.ts'
import type { GoGenerator, GoResult } from './compare/go-generator.ts'
import {
  type FillBench,
  fillBucketName,
  patientClient,
  waitForCompactions
} from './fill/bench-nodes.ts'
import { runCliJob } from './fill/data-jobs.ts'
import { writtenBytesOf } from './fill/process-usage.ts'
import { cloneFiles, keepTemplate, wipe } from './fill/template.ts'
import { createNodes, fastRounds, quiesce, whileRunning } from './fill/wiped-cluster.ts'
import { recordTimes } from './record-times.ts'

export interface LoadedBench extends FillBench {
  readonly baseline?: string
  readonly generator: GoGenerator
}

/** The time until the compactions had ended, and the bytes that each node had written to its disk by then. */
export type Loading = { readonly seconds: number; readonly writtenBytes: readonly number[] }

export const patienceMs = 5000
/** These undo the settings of `createNodes`. */
export const defaults = { ANNEAL_CLUSTER__PARTITIONS: '256', ANNEAL_LOG__LEVEL: 'info' }

/** Returns the programs that take turns, each with its name in the report. */
export function programsOf({ program, baseline }: LoadedBench): [string, string][] {
  return Object.entries({ Anneal: program, ...(baseline !== undefined && { Baseline: baseline }) })
}

/** Loads the nodes and saves their files as the template. Returns null if an earlier benchmark has left one. */
export async function keepLoadedNodes(bench: LoadedBench): Promise<Loading | null> {
  const template = templateOf(bench)
  let loading: Loading | null = null
  await keepTemplate(bench, template, async () => {
    // The newer program can open the directories of the older one, but not the reverse.
    loading = await load({ ...bench, program: bench.baseline ?? bench.program }, template)
  })
  return loading
}

async function load(bench: LoadedBench, template: string): Promise<Loading> {
  const { keys, valueBytes, progress, signal } = bench
  const stopped = await createNodes(bench)
  for (const { options } of stopped) await rm(options.flags.data, { recursive: true, force: true })
  const loading = await whileRunning(bench, stopped, defaults, async (nodes) => {
    await prepareBucket(nodes.map(patientClient), fillBucketName, 'lww')
    progress(`writing ${keys} keys`)
    const startMs = performance.now()
    await fillInBatches(nodes[0].client, { bucket: fillBucketName, keys, valueBytes, signal })
    for (const node of nodes) await waitForCompactions(node, signal)
    const seconds = (performance.now() - startMs) / 1000
    return { seconds, writtenBytes: await Promise.all(nodes.map(({ pid }) => writtenBytesOf(pid))) }
  })
  progress(`  ${JSON.stringify(loading)}`)
  await whileRunning(bench, stopped, { ...defaults, ...fastRounds }, async (all) => {
    await quiesce(bench, all)
    // Reads would otherwise make LevelDB compact the fresh levels during the first spells, whatever those measure.
    await runCliJob(bench, all, 'compact', '--watch')
  })
  for (const { id, options } of stopped) await cloneFiles(options.flags.data, join(template, id))
  return loading
}

/** Returns stopped nodes on copies of the template. Hard links would hide the time that the deletion of a table takes. */
export async function copyLoadedNodes(bench: LoadedBench): Promise<Cluster> {
  const template = templateOf(bench)
  const nodes = await createNodes(bench)
  for (const { id, options } of nodes) {
    await wipe(options.flags.data)
    await cp(join(template, id), options.flags.data, { recursive: true })
  }
  await runCommand('sync', '--file-system', template)
  return nodes
}

function templateOf(bench: LoadedBench): string {
  return join(dirname(bench.template), 'template')
}

/** Returns the percentiles of an open loop. A failed request counts as `patienceMs`. */
export function latencyFigures({ latencies, errors }: GoResult) {
  const failed = sum(Object.values(errors))
  const histogram = createHistogram()
  for (const [micros, count] of Object.entries(latencies))
    recordTimes(histogram, Number(micros), count)
  if (failed > 0) recordTimes(histogram, 1000 * patienceMs, failed)
  const msAt = (percentile: number) => histogram.percentile(percentile) / 1000
  return { p50Ms: msAt(50), p99Ms: msAt(99), p999Ms: msAt(99.9), failed }
}
