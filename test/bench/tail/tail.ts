import { rm } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { waitForMembers } from '../../../cli/common/wait-for.ts'
import { NodeProcess } from '../../../cli/demo/node-process.ts'
import { assert } from '../../../core/assert.ts'
import type { Cluster } from '../cluster.ts'
import {
  type FillOptions,
  fillBucketName,
  runRepair,
  waitForCompactions
} from '../fill/bench-nodes.ts'
import { runCliJob } from '../fill/data-jobs.ts'
import { runClone, whileRunning } from '../fill/wiped-cluster.ts'
import { wipeThird } from '../fill/wiped-scenarios.ts'
import {
  copyLoadedNodes,
  defaults,
  keepLoadedNodes,
  type LoadedBench,
  latencyFigures,
  patienceMs,
  programsOf
} from '../loaded-nodes.ts'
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

interface TailBench extends TailOptions, LoadedBench {}

export type SpellRun = Awaited<ReturnType<typeof measureSpell>> & { readonly store: string }

interface Spell {
  readonly name: string
  /** Runs before the load. */
  readonly prepare?: () => Promise<unknown>
  /** Starts with the load. The next spell waits for its end. It returns `cancelled` if it was cut short. */
  readonly job?: () => Promise<unknown>
}

const rate = 500

/** Runs the spells on each program in turns. `loading` is null if the nodes were loaded already. */
export async function measureTail(bench: TailBench) {
  const loading = await keepLoadedNodes(bench)
  const reports: SpellRun[] = []
  for (let run = 1; run <= bench.runs; run++) {
    for (const [store, program] of programsOf(bench)) {
      bench.progress(`${store}, run ${run} of ${bench.runs}`)
      const spells = await runSpells({ ...bench, program })
      reports.push(...spells.map((spell) => ({ store, ...spell })))
    }
  }
  return { loading, reports }
}

async function runSpells(bench: TailBench) {
  const [first, second, third] = await copyLoadedNodes(bench)
  await rm(bench.receiverData, { recursive: true, force: true })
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
  const result = await offer(bench, nodes, bench.seconds, async () => {
    startMs = Date.now()
    if (job === undefined) return
    jobSeconds = (await job()) === 'cancelled' ? 'cancelled' : (Date.now() - startMs) / 1000
  })
  const figures = { ...latencyFigures(result), jobSeconds }
  const storage = await Promise.all(nodes.map((node) => readFlushes(node, startMs, bench.seconds)))
  bench.progress(`    ${JSON.stringify({ ...figures, storage })}`)
  return { spell: name, ...figures, errors: result.errors, storage }
}

function offer(bench: TailBench, nodes: Cluster, seconds: number, beside?: () => Promise<void>) {
  const { generator, keys, valueBytes } = bench
  const addresses = nodes.slice(0, 2).map(({ options }) => options.flags.http)
  const rates = Array(seconds).fill(rate)
  const plan = { addresses, bucket: fillBucketName, keys, valueBytes, rates, patienceMs }
  return generator.offer({ store: 'anneal', ...plan }, beside)
}
