import { describeErrors, type ErrorCounts } from '../../../cli/bench/run-load.ts'
import { row, type Spread, showNumber } from '../figures.ts'
import { addErrors } from '../measure-run.ts'
import type { RowReport, WideReport } from './wide.ts'

const gapsShown = 8
const sourcesShown = 30
const others = ['baseline', 'control', 'etcd']

const labelOf = (report: RowReport) =>
  `${report.row} ${report.valueBytes === null ? '' : `${showNumber(report.valueBytes)} B`}`.trim()
const resultOf = ({ stores }: RowReport, name: string) => stores.find(({ store }) => store === name)
const show = (figure: Spread | null | undefined, digits: number) =>
  figure ? showNumber(figure.median, digits) : '-'

/** Formats a line for each row, then the failed requests, and last the worst gaps. */
export function formatWideReport({ seed, skipped, reports }: WideReport): string {
  const names = ['Anneal', 'baseline', 'etcd']
  const lines = reports.map((report) =>
    row(labelOf(report), [
      show(resultOf(report, 'Anneal')?.opsPerSecond, 1),
      ...others.map((name) => show(resultOf(report, name)?.ratio, 2)),
      ...names.map((name) => show(resultOf(report, name)?.serverCpuMicrosPerOp, 0))
    ])
  )
  const failures = reports.flatMap((report) =>
    report.stores
      .filter(({ errors }) => Object.keys(errors).length > 0)
      .map(
        ({ store, errors }) => `${labelOf(report)} failed in ${store}: ${describeErrors(errors)}`
      )
  )
  return [
    row(`medians, seed ${seed}`, [
      'per second',
      '/ baseline',
      '/ control',
      '/ etcd',
      'CPU us',
      'baseline CPU',
      'etcd CPU'
    ]),
    ...lines,
    ...[...skipped, ...failures].map((note) => `${note}\n`),
    ...reports.map(formatAllocations),
    ...others.map((name) => formatGaps(reports, name))
  ].join('')
}

function formatAllocations(report: RowReport): string {
  const blocks = report.allocations.map(({ store, bytes, bySource }) => {
    const lines = bySource
      .slice(0, sourcesShown)
      .map(([name, own]) => `${showNumber(own).padStart(10)}  ${name}\n`)
    return `\n${labelOf(report)} allocates ${showNumber(bytes)} bytes for a key in ${store}\n${lines.join('')}`
  })
  return blocks.join('')
}

function formatGaps(reports: readonly RowReport[], name: string): string {
  const gaps = reports.flatMap((report) => {
    const ratio = resultOf(report, name)?.ratio
    return ratio ? [{ label: labelOf(report), ...ratio }] : []
  })
  if (gaps.length === 0) return ''
  const worst = gaps.sort((a, b) => a.median - b.median).slice(0, gapsShown)
  const lines = worst.map(({ label, median, min, max }) => row(label, [median, min, max], 2))
  return `\n${row(`worst gaps to ${name}`, ['median', 'worst turn', 'best turn'])}${lines.join('')}`
}

/** Returns the errors that fail the run. A baseline that has never succeeded in a row lacks its feature, which is no error. */
export function wideErrorsOf({ reports }: WideReport): ErrorCounts {
  const results = reports.flatMap(({ stores }) => stores)
  return addErrors(
    results.filter(
      ({ store, opsPerSecond }) =>
        !['baseline', 'control'].includes(store) || opsPerSecond?.max !== 0
    )
  )
}
