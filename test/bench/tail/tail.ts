import { cp, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { build as buildHistogram } from 'hdr-histogram-js'
import { prepareBucket } from '../../../cli/bench/fill-bucket.ts'
import { waitForMembers } from '../../../cli/common/wait-for.ts'
import { NodeProcess } from '../../../cli/demo/node-process.ts'
import { assert } from '../../../core/assert.ts'
import { sum } from '../../../core/lists.ts'
import { runCommand } from '../../support/run-command.ts'
import { fillInBatches } from '../batch-fill.ts'
import type { Cluster } from '../cluster.ts'
import type { GoGenerator } from '../compare/go-generator.ts'
import {
  type FillBench,
  type FillOptions,
  fillBucketName,
  patientClient,
  runRepair,
  waitForCompactions
} from '../fill/bench-nodes.ts'
import { runCliJob } from '../fill/data-jobs.ts'
import { writtenBytesOf } from '../fill/process-usage.ts'
import { cloneFiles, keepTemplate, wipe } from '../fill/template.ts'
import { createNodes, fastRounds, quiesce, runClone, whileRunning } from '../fill/wiped-cluster.ts'
import { wipeThird } from '../fill/wiped-scenarios.ts'
import { approachFlush, readFlushes } from './flushes.ts'

/** In the order in which they run. The flush is last, because its preparation adds data. */
export const spellNames = [
  'nothing',
  'kill',
  'clone',
  'repair',
  'export',
  'backup',
  'flush'
] as const

export interface TailOptions extends FillOptions {
  readonly spells: readonly (typeof spellNames)[number][]
  readonly seconds: number
  readonly warmupSeconds: number
  readonly baseline?: string
}

interface TailBench extends TailOptions, FillBench {
  readonly generator: GoGenerator
}

export type SpellRun = Awaited<ReturnType<typeof measureSpell>> & { readonly store: string }

/** The time until the compactions had ended, and the bytes that each node had written to its disk by then. */
export type Loading = { readonly seconds: number; readonly writtenBytes: readonly number[] }

interface Spell {
  readonly name: string
  /** Runs before the load. */
  readonly prepare?: () => Promise<unknown>
  /** Starts with the load. The next spell waits for its end. It returns `cancelled` if it was cut short. */
  readonly job?: () => Promise<unknown>
}

const rate = 500
export const patienceMs = 5000
/** These undo the settings of `createNodes`. */
const defaults = { ANNEAL_CLUSTER__PARTITIONS: '256', ANNEAL_LOG__LEVEL: 'info' }

/** Runs the spells on each program in turns. `loading` is null if the nodes were loaded already. */
export async function measureTail(bench: TailBench) {
  const { program, baseline, progress } = bench
  const template = join(dirname(bench.template), 'template')
  const loadings: Loading[] = []
  await keepTemplate(bench, template, async () => {
    // The newer program can open the directories of the older one, but not the reverse.
    loadings.push(await load({ ...bench, program: baseline ?? program }, template))
  })
  const programs = { Anneal: program, ...(baseline !== undefined && { Baseline: baseline }) }
  const reports: SpellRun[] = []
  for (let run = 1; run <= bench.runs; run++) {
    for (const [store, program] of Object.entries(programs)) {
      progress(`${store}, run ${run} of ${bench.runs}`)
      const spells = await runSpells({ ...bench, program }, template)
      reports.push(...spells.map((spell) => ({ store, ...spell })))
    }
  }
  return { loading: loadings[0] ?? null, reports }
}

async function load(bench: TailBench, template: string): Promise<Loading> {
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

/** Starts the nodes on copies of the template. Hard links would hide the time that the deletion of a table takes. */
async function runSpells(bench: TailBench, template: string) {
  const [first, second, third] = await createNodes(bench)
  await rm(bench.receiverData, { recursive: true, force: true })
  for (const { id, options } of [first, second, third]) {
    await wipe(options.flags.data)
    await cp(join(template, id), options.flags.data, { recursive: true })
  }
  await runCommand('sync', '--file-system', template)
  let writeBufferBytes = 0
  const onLine = (line: string) => {
    if (line.includes('sized the database')) ({ writeBufferBytes } = JSON.parse(line))
  }
  const stopped = [new NodeProcess({ ...first.options, onLine }), second, third] as const
  return whileRunning(bench, stopped, defaults, async (nodes) => {
    assert(writeBufferBytes > 0, 'a node logs the size of its write buffer')
    await offer(bench, nodes, bench.warmupSeconds)
    const spells = spellsOf(bench, nodes, writeBufferBytes)
    const chosen = spellNames.filter((name) => bench.spells.includes(name))
    const runs = []
    for (const spell of chosen.flatMap((name) => spells[name]))
      runs.push(await measureSpell(bench, nodes, spell))
    return runs
  })
}

function spellsOf(
  bench: TailBench,
  nodes: Cluster,
  writeBufferBytes: number
): Record<(typeof spellNames)[number], Spell[]> {
  const { seconds, valueBytes, signal } = bench
  const [first, , third] = nodes
  const startThird = () => third.start(signal).then(() => waitForMembers(nodes, signal))
  const prepareFlush = async () => {
    // The puts of the spell fill the rest of the memtable within a third of its time.
    const restBytes = ((rate / 2) * valueBytes * seconds) / 3
    await approachFlush(first, writeBufferBytes - restBytes, signal)
    for (const node of nodes) await waitForCompactions(node, signal)
  }
  return {
    nothing: [{ name: 'nothing' }],
    kill: [
      { name: 'kill', job: () => third.stop('SIGKILL') },
      { name: 'return with hints', job: startThird }
    ],
    clone: [
      {
        name: 'clone',
        prepare: () => wipeThird(bench, nodes),
        job: () => runClone(bench, third, first)
      },
      { name: 'start of the clone', job: startThird }
    ],
    repair: [{ name: 'full repair', job: () => runRepair(third, 'full', signal) }],
    export: [{ name: 'export', job: () => runCliJob(bench, nodes, 'export', fillBucketName) }],
    backup: [{ name: 'backup', job: () => backUp(bench, nodes) }],
    flush: [{ name: 'flush', prepare: prepareFlush }]
  }
}

/** Cancels a backup that outlasts the spell, because it may take minutes more. */
async function backUp(bench: TailBench, nodes: Cluster): Promise<unknown> {
  const backup = runCliJob(bench, nodes, 'backup', 'create', bench.receiverData)
  const timeUp = sleep(1000 * bench.seconds, 'cancelled', { ref: false })
  if ((await Promise.race([backup, timeUp])) !== 'cancelled') return 'done'
  await Promise.all([backup.catch(() => {}), runCliJob(bench, nodes, 'backup', 'cancel')])
  return 'cancelled'
}

async function measureSpell(bench: TailBench, nodes: Cluster, { name, prepare, job }: Spell) {
  bench.progress(`  ${name}`)
  await prepare?.()
  let startMs = 0
  let jobSeconds = null as number | 'cancelled' | null
  const { latencies, errors } = await offer(bench, nodes, bench.seconds, async () => {
    startMs = Date.now()
    if (job === undefined) return
    jobSeconds = (await job()) === 'cancelled' ? 'cancelled' : (Date.now() - startMs) / 1000
  })
  const failed = sum(Object.values(errors))
  const histogram = buildHistogram()
  for (const [micros, count] of Object.entries(latencies))
    histogram.recordValueWithCount(Number(micros), count)
  if (failed > 0) histogram.recordValueWithCount(1000 * patienceMs, failed)
  const msAt = (percentile: number) => histogram.getValueAtPercentile(percentile) / 1000
  const figures = { p50Ms: msAt(50), p99Ms: msAt(99), p999Ms: msAt(99.9), failed, jobSeconds }
  const storage = await Promise.all(nodes.map((node) => readFlushes(node, startMs, bench.seconds)))
  bench.progress(`    ${JSON.stringify({ ...figures, storage })}`)
  return { spell: name, ...figures, errors, storage }
}

function offer(bench: TailBench, nodes: Cluster, seconds: number, beside?: () => Promise<void>) {
  const { generator, keys, valueBytes } = bench
  const addresses = nodes.slice(0, 2).map(({ options }) => options.flags.http)
  const rates = Array(seconds).fill(rate)
  const plan = { addresses, bucket: fillBucketName, keys, valueBytes, rates, patienceMs }
  return generator.offer({ store: 'anneal', ...plan }, beside)
}
