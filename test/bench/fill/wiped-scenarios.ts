import { readdir, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { sum } from '../../../core/lists.ts'
import { type Cluster, waitForEqualTrees } from '../cluster.ts'
import { row } from '../figures.ts'
import { latencyMsAt, runOpenLoop, type Sample } from '../illness/open-loop.ts'
import { readCpuMicros } from '../process-cpu.ts'
import { type FillBench, readShipped, runRepair, waitForCompactions } from './bench-nodes.ts'
import { checkedClients } from './checked-clients.ts'
import { copyFiles } from './plain-copy.ts'
import { readChildrenCpuMicros } from './process-usage.ts'
import { wipe } from './template.ts'
import { clusterTemplateOf, runClone, waitUntilBack, withFullCluster } from './wiped-cluster.ts'

export const wipedScenarios = ['clone', 'copy', 'clone-loaded', 'clone-limited', 'fill']

/** The figures of a scenario, by their labels in the report. */
type Figures = Readonly<Record<string, number>>
type Clients = ReturnType<typeof checkedClients>
interface WipedRun {
  readonly scenario: string
  readonly figures: Figures
}

const requestsPerSecond = 100
const targetMs = 50
/** The last writes may have to wait for the next round of background repair. */
const convergenceMs = 150_000
const backLabel = 'votes and is proven equal, s'
const cpuLabel = 'CPU of all processes, s'
const rateLabel = 'copy of the files, MB/s'

/** Runs the scenarios one after the other on the same three nodes. Rejects if a replica ends with other rows than its peers. */
export function runWipedScenarios(bench: FillBench): Promise<WipedRun[]> {
  const { scenarios, progress } = bench
  const loaded = scenarios.filter((name) => name.startsWith('clone-'))
  return withFullCluster(bench, async (nodes) => {
    const clients = checkedClients(bench, nodes)
    const runs: WipedRun[] = []
    for (const scenario of scenarios) {
      progress(scenario)
      const figures: Record<string, number> = {}
      const record = (more: Figures) => {
        Object.assign(figures, more)
        for (const [label, value] of Object.entries(more))
          progress(row(`  ${label}`, [value], 1).trimEnd())
      }
      runs.push({ scenario, figures })
      if (scenario === 'copy') {
        record(await measureFileCopy(bench))
        continue
      }
      await wipeThird(bench, nodes)
      if (loaded.includes(scenario)) record(await measureBeside(bench, nodes, scenario, clients))
      else record((await bringBack(bench, nodes, scenario === 'clone' ? [] : null)).figures)
      const differing = await waitForEqualTrees(nodes, convergenceMs, bench.signal)
      if (differing.length > 0)
        throw new Error(`${differing.length} trees differ after ${scenario}`)
      if (loaded.includes(scenario))
        record({ 'writes found on the clone': await clients.check(nodes[2]) })
      if (scenario === loaded.at(-1)) record(await requireNoRepair(bench, nodes))
    }
    return runs
  })
}

export async function wipeThird(
  { signal }: FillBench,
  [first, second, third]: Cluster
): Promise<void> {
  await third.stop('SIGKILL')
  await wipe(third.options.flags.data)
  for (const node of [first, second]) await waitForCompactions(node, signal)
}

/** Clones the wiped node with `cloneFlags`, unless they are null. Then starts it, and waits until it is back. */
async function bringBack(bench: FillBench, nodes: Cluster, cloneFlags: readonly string[] | null) {
  const [first, second, third] = nodes
  const cpuSeconds = async (running: readonly { readonly pid: number }[]) => {
    const micros = (await readCpuMicros(running.map(({ pid }) => pid))) ?? Number.NaN
    return (micros + (await readChildrenCpuMicros())) / 1e6
  }
  const cpuBefore = await cpuSeconds([first, second])
  const startMs = performance.now()
  if (cloneFlags) bench.progress((await runClone(bench, third, first, cloneFlags)).trim())
  const copiedMs = performance.now()
  const copy = cloneFlags && {
    ...(await copyFigures(bench, copiedMs - startMs)),
    'CPU until the start, s': (await cpuSeconds([first, second])) - cpuBefore
  }
  await third.start(bench.signal)
  const votedMs = await waitUntilBack(bench, third)
  const figures = {
    [backLabel]: (performance.now() - startMs) / 1000,
    [cpuLabel]: (await cpuSeconds(nodes)) - cpuBefore,
    'votes, s': (votedMs - startMs) / 1000,
    ...copy,
    'rows shipped': (await readShipped(third)).rowsShipped
  }
  return { figures, startMs, copiedMs }
}

/** Measures the clients while the third node is down, then beside its clone, and then until it is back. */
async function measureBeside(
  bench: FillBench,
  nodes: Cluster,
  scenario: string,
  { send }: Clients
) {
  const { loadSeconds, signal } = bench
  const warmUp = { fromMs: 0, untilMs: loadSeconds * 500, rate: 3 * requestsPerSecond }
  await runOpenLoop(send, warmUp, signal)
  const back = new AbortController()
  const schedule = { fromMs: performance.now(), untilMs: Infinity, rate: requestsPerSecond }
  const [samples, { figures, startMs, copiedMs }] = await Promise.all([
    runOpenLoop(send, schedule, back.signal),
    sleep(loadSeconds * 1000, undefined, { signal })
      .then(() => bringBack(bench, nodes, scenario === 'clone-limited' ? ['--rate', '48MiB'] : []))
      .finally(() => back.abort())
  ])
  const between = (fromMs: number, untilMs: number) =>
    samples.filter(({ dueMs }) => dueMs >= fromMs && dueMs < untilMs)
  return {
    ...figures,
    ...latencyFigures('before the copy', between(0, startMs)),
    ...latencyFigures('beside the copy', between(startMs, copiedMs)),
    ...latencyFigures('after the copy', between(copiedMs, Infinity)),
    'failed requests': samples.filter(({ latencyMs }) => latencyMs === null).length
  }
}

function latencyFigures(when: string, samples: readonly Sample[]): Figures {
  const slow = samples.filter(({ latencyMs }) => latencyMs === null || latencyMs > targetMs)
  return {
    [`${when}, p50 in ms`]: latencyMsAt(samples, 50),
    [`${when}, p99 in ms`]: latencyMsAt(samples, 99),
    [`${when}, % over ${targetMs} ms`]: (100 * slow.length) / samples.length
  }
}

async function requireNoRepair({ progress, signal }: FillBench, nodes: Cluster): Promise<Figures> {
  progress('  running a full repair')
  const { differences, skipped, seconds } = await runRepair(nodes[2], 'full', signal)
  if (skipped.length > 0) throw new Error(`the full repair skipped ${skipped.join(', ')}`)
  if (differences > 0) throw new Error(`the full repair found ${differences} differences`)
  return { 'full repair, differences': differences, 'full repair, s': seconds }
}

async function measureFileCopy(bench: FillBench): Promise<Figures> {
  const { receiverData, signal } = bench
  const startMs = performance.now()
  await copyFiles(sourceFilesOf(bench), receiverData, signal)
  const figures = await copyFigures(bench, performance.now() - startMs)
  await rm(receiverData, { recursive: true })
  return figures
}

function sourceFilesOf(bench: FillBench): string {
  return join(clusterTemplateOf(bench), 'n1', 'db')
}

/** The rate counts the source's files once, even if a clone has fetched some of them in vain. */
async function copyFigures(bench: FillBench, tookMs: number): Promise<Figures> {
  const folder = sourceFilesOf(bench)
  const files = await Promise.all((await readdir(folder)).map((name) => stat(join(folder, name))))
  const megabytes = sum(files.map(({ size }) => size)) / 1e6
  const seconds = tookMs / 1000
  return {
    'files, MB': megabytes,
    'copy of the files, s': seconds,
    [rateLabel]: megabytes / seconds
  }
}

/** Formats a table with a column for each scenario, and below it the ratios by which a clone is judged. */
export function formatWipedReport(runs: readonly WipedRun[]): string {
  const labels = new Set(runs.flatMap(({ figures }) => Object.keys(figures)))
  const table = [...labels].map((label) =>
    row(
      `  ${label}`,
      runs.map(({ figures }) => figures[label] ?? '-'),
      1
    )
  )
  const figureOf = (name: string, label: string) =>
    runs.find(({ scenario }) => scenario === name)?.figures[label] ?? Number.NaN
  const ratio = (title: string, other: string, label: string) => {
    const value = figureOf('clone', label) / figureOf(other, label)
    return row(title, [Number.isNaN(value) ? '-' : value], 3)
  }
  return [
    row(
      'scenario',
      runs.map(({ scenario }) => scenario)
    ),
    ...table,
    '\n',
    ratio('clone / fill, time', 'fill', backLabel),
    ratio('clone / fill, CPU time', 'fill', cpuLabel),
    ratio('clone / plain copy, rate', 'copy', rateLabel)
  ].join('')
}
