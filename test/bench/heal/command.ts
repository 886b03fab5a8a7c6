import { join } from 'node:path'
import type { Command } from 'commander'
import { listOf, wholeNumber } from '../../../cli/common/options.ts'
import { sum } from '../../../core/lists.ts'
import { markdownTable } from '../../support/markdown-table.ts'
import { withGenerator } from '../compare/go-generator.ts'
import { showNumber, spread } from '../figures.ts'
import { withBench } from '../fill/scenarios.ts'
import { patienceMs } from '../loaded-nodes.ts'
import { benchOptions, runBenchmark } from '../run-benchmark.ts'
import { type HealOptions, measureHealing, type SceneRun, sceneNames } from './heal.ts'

/** With these two scenes, a run with a baseline would take too long. */
const optionalScenes = ['trees-far', 'fill-far']

/** The columns of medians: the heading, the number of decimals, and the figure. */
const columns: readonly (readonly [string, number, (run: SceneRun) => number | undefined])[] = [
  ['healed, s', 1, (run) => run.seconds],
  ['ready, s', 1, (run) => run.readySeconds],
  ['rows/s', 0, (run) => run.rowsPerSecond],
  ['CPU, µs/row', 0, (run) => run.cpuMicrosPerRow],
  ['busy before, %', 0, (run) => run.usual?.busyPercent],
  ['median, ms', 1, (run) => run.clients?.p50Ms],
  ['p99, ms', 1, (run) => run.clients?.p99Ms]
]

export function registerHealBench(bench: Command): void {
  const scenes = sceneNames.filter((name) => !optionalScenes.includes(name))
  const command = bench
    .command('heal')
    .description('measure how fast a node catches up, and what that costs the clients; needs Linux')
    .option('--scenes <list>', `any of ${sceneNames.join(', ')}`, listOf(sceneNames), scenes)
    .option('--keys <n>', 'keys of 256 bytes on each node', wholeNumber(100, 1e9), 300_000)
    .option('--missed <n>', 'new keys that n3 misses', wholeNumber(1, 1e9), 40_000)
    .option('--rate <n>', "the clients' requests a second", wholeNumber(1, 100_000), 300)
    .option('--gets', 'make half of the requests gets (default: only puts)')
    .option(
      '--warmup-seconds <n>',
      'the length of each of the two loads before the outage',
      wholeNumber(1, 3600),
      5
    )
    .option('--runs <n>', 'runs of each scene', wholeNumber(1, 100), 1)
    .option('--keep <dir>', 'keep the loaded nodes in this directory, or reuse them from there')
    .option('--baseline <program>', 'also measure the bin/anneal.js of another checkout')
    .option('--data <dir>', 'a directory on the disk to measure (default: the temporary directory)')
    .option('--json', 'print one JSON document')
  command.action(() => {
    const options = { ...benchOptions<HealOptions>(command), valueBytes: 256 }
    // Other benchmarks keep other nodes in the same directory.
    if (options.keep !== undefined) options.keep = join(options.keep, 'heal')
    return runBenchmark(command, options, async (watcher) => {
      const reports = await withGenerator(options.directory, watcher, (generator) =>
        withBench(options, watcher, (fill) => measureHealing({ ...options, ...fill, generator }))
      )
      // Failed requests are a result of this benchmark, so they do not fail the run.
      return { report: { reports }, text: formatReport(reports), errors: {} }
    })
  })
}

function formatReport(reports: readonly SceneRun[]): string {
  const groups = Map.groupBy(reports, ({ scene, store }) => `${scene} ${store}`)
  const rows = [...groups].map(([names, runs]) => [
    ...names.split(' '),
    ...columns.map(([, digits, figure]) => {
      const figures = spread(runs.map((run) => figure(run) ?? null))
      return figures === null ? '-' : showNumber(figures.median, digits)
    }),
    showNumber(sum(runs.map(({ clients }) => clients?.failed ?? 0)))
  ])
  const table = markdownTable(['scene', 'store', ...columns.map(([head]) => head), 'failed'], rows)
  const note = `The figures are medians of the runs, except that the failed requests are added up. Each of those counts as ${showNumber(patienceMs)} ms.`
  return `${table}\n\n${note}\n`
}
