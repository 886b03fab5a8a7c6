import { join } from 'node:path'
import type { Command } from 'commander'
import { listOf, wholeNumber } from '../../../cli/common/options.ts'
import { sum } from '../../../core/lists.ts'
import { markdownTable } from '../../support/markdown-table.ts'
import { withGenerator } from '../compare/go-generator.ts'
import { showNumber, spread } from '../figures.ts'
import { withBench } from '../fill/scenarios.ts'
import { type Loading, patienceMs } from '../loaded-nodes.ts'
import { benchOptions, runBenchmark } from '../run-benchmark.ts'
import { measureTail, type SpellRun, spellNames, type TailOptions } from './tail.ts'

export function registerTailBench(bench: Command): void {
  const command = bench
    .command('tail')
    .description('measure the slowest requests beside flushes, failures and jobs; needs Linux')
    .option('--spells <list>', `any of ${spellNames.join(', ')}`, listOf(spellNames), [
      ...spellNames
    ])
    .option('--keys <n>', 'keys of 1 KiB on each node', wholeNumber(100, 1e9), 1_000_000)
    .option('--seconds <n>', 'the length of a spell', wholeNumber(1, 3600), 40)
    .option('--warmup-seconds <n>', 'unmeasured load before each run', wholeNumber(1, 3600), 10)
    .option('--runs <n>', 'runs of each spell', wholeNumber(1, 100), 1)
    .option('--keep <dir>', 'keep the loaded nodes in this directory, or reuse them from there')
    .option('--baseline <program>', 'also measure the bin/anneal.js of another checkout')
    .option('--data <dir>', 'a directory on the disk to measure (default: the temporary directory)')
    .option('--json', 'print one JSON document')
  command.action(() => {
    const options = { ...benchOptions<TailOptions>(command), valueBytes: 1024 }
    // The nodes that `jobs` keeps in the same directory have fewer partitions.
    if (options.keep !== undefined) options.keep = join(options.keep, 'tail')
    return runBenchmark(command, options, async (watcher) => {
      const report = await withGenerator(options.directory, watcher, (generator) =>
        withBench(options, watcher, (fill) => measureTail({ ...options, ...fill, generator }))
      )
      // Failed requests are a result of this benchmark, so they do not fail the run.
      return { report, text: formatReport(report.reports, report.loading), errors: {} }
    })
  })
}

function formatReport(reports: readonly SpellRun[], loading: Loading | null): string {
  const head = ['spell', 'store', 'median, ms', 'p99, ms', 'p99.9, ms', 'failed']
  const groups = [...Map.groupBy(reports, ({ spell }) => spell)].flatMap(([spell, runs]) =>
    [...Map.groupBy(runs, ({ store }) => store)].map(([store, own]) => [
      spell,
      store,
      ...cellsOf(own)
    ])
  )
  const notes = [
    `The latencies are medians of the runs. A failed request counts as ${showNumber(patienceMs)} ms.`
  ]
  if (loading !== null) {
    const written = loading.writtenBytes.map((bytes) => showNumber(bytes / 1e6)).join('; ')
    notes.push(`Loading took ${showNumber(loading.seconds)} s. The nodes wrote ${written} MB.`)
  }
  const table = markdownTable([...head, 'job ended, s', 'flushed', 'compacted'], groups)
  return `${table}\n\n${notes.join('\n')}\n`
}

function cellsOf(runs: readonly SpellRun[]): string[] {
  const each = (show: (run: SpellRun) => string) => runs.map((run) => show(run) || '-').join('; ')
  return [
    ...(['p50Ms', 'p99Ms', 'p999Ms'] as const).map((figure) =>
      showNumber(spread(runs.map((run) => run[figure]))?.median ?? Number.NaN, 1)
    ),
    showNumber(sum(runs.map(({ failed }) => failed))),
    each(({ jobSeconds: end }) => (typeof end === 'number' ? showNumber(end) : (end ?? ''))),
    ...(['flushes', 'compactions'] as const).map((event) =>
      each(({ storage }) =>
        storage.flatMap((one) => (one[event].length > 0 ? one.node : [])).join(' ')
      )
    )
  ]
}
