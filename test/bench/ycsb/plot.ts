import { showSize } from '../../../core/show-size.ts'
import { showNumber } from '../figures.ts'
import { type Series, seriesOf } from './report.ts'
import type { SizeReport, WorkloadReport } from './run-ycsb.ts'

interface Chart {
  readonly title: string
  /** The position of the vertical axis, in pixels. */
  readonly left: number
  readonly figureOf: (run: WorkloadReport) => number
}

const page = { width: 1060, height: 400, legendLeft: 930 }
const area = { top: 45, width: 370, height: 280, margin: 30 }
const gridLines = 5

const charts: readonly Chart[] = [
  { title: 'Operations per second', left: 65, figureOf: (run) => run.fullSpeed.opsPerSecond },
  { title: 'p99 latency at a fixed rate, ms', left: 525, figureOf: (run) => run.paced.p99Ms }
]

/** The colours are from Okabe and Ito's palette, which colour-blind readers can tell apart. */
const colours = { a: '#0072b2', b: '#009e73', c: '#d55e00', f: '#cc79a7' }
const dashes = { uniform: 'none', zipfian: '7 4', hot: '2 3' }

/** Returns an SVG document with throughput and p99 against the size of the data, on a logarithmic axis. */
export function plotSizes(sizes: readonly SizeReport[]): string {
  const series = seriesOf(sizes)
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${page.width} ${page.height}" font-family="sans-serif" font-size="12">`,
    '<title>Throughput and p99 latency against the size of the data</title>',
    '<rect width="100%" height="100%" fill="white"/>',
    ...charts.flatMap((chart) => drawChart(chart, sizes, series)),
    ...series.flatMap(drawLegendEntry),
    '</svg>\n'
  ].join('\n')
}

function drawChart(
  chart: Chart,
  sizes: readonly SizeReport[],
  series: readonly Series[]
): string[] {
  const { left, figureOf } = chart
  const bottom = area.top + area.height
  const middle = left + area.width / 2
  const step = roundStep(
    Math.max(0, ...sizes.flatMap(({ workloads }) => workloads.map(figureOf))) / gridLines
  )
  const smallest = sizes[0]?.keys ?? 1
  const span = Math.log((sizes.at(-1)?.keys ?? 1) / smallest)
  const x = ({ keys }: SizeReport) => {
    const fraction = span === 0 ? 0.5 : Math.log(keys / smallest) / span
    return Math.round(left + area.margin + fraction * (area.width - 2 * area.margin))
  }
  const y = (value: number) => Math.round(bottom - (value / (step * gridLines)) * area.height)
  const grid = Array.from({ length: gridLines + 1 }, (_, line) => line * step).flatMap((value) => [
    `<path d="M${left} ${y(value)}h${area.width}" stroke="#ddd"/>`,
    label(left - 8, y(value) + 4, 'end', showNumber(value, step < 1 ? 2 : 0))
  ])
  const ticks = sizes.flatMap((size) => [
    label(x(size), bottom + 18, 'middle', showSize(size.keys * size.valueBytes)),
    label(
      x(size),
      bottom + 34,
      'middle',
      size.keys.toLocaleString('en-US', { notation: 'compact' })
    )
  ])
  const lines = series.flatMap(({ points }) => {
    const path = points.map(({ size, run }) => `${x(size)} ${y(figureOf(run))}`).join('L')
    const dots = points.map(
      ({ size, run }) =>
        `<circle cx="${x(size)}" cy="${y(figureOf(run))}" r="3" fill="${colours[run.workload]}"/>`
    )
    return [stroke(`M${path}`, points), ...dots]
  })
  const axis = label(middle, bottom + 58, 'middle', 'Bytes of values, and keys')
  return [label(middle, area.top - 20, 'middle', chart.title), ...grid, ...ticks, axis, ...lines]
}

function drawLegendEntry({ name, points }: Series, index: number): string[] {
  const y = area.top + 22 * index
  return [
    stroke(`M${page.legendLeft} ${y}h30`, points),
    label(page.legendLeft + 38, y + 4, 'start', name)
  ]
}

/** Draws a path in the colour of the series' workload and the dashes of its distribution. */
function stroke(path: string, [first]: Series['points']): string {
  if (first === undefined) return ''
  const { workload, distribution } = first.run
  return `<path d="${path}" fill="none" stroke="${colours[workload]}" stroke-width="2" stroke-dasharray="${dashes[distribution]}"/>`
}

function label(x: number, y: number, anchor: 'start' | 'middle' | 'end', text: string): string {
  return `<text x="${x}" y="${y}" text-anchor="${anchor}">${text}</text>`
}

/** Rounds up to 1, 2 or 5 times a power of ten. */
function roundStep(least: number): number {
  if (least === 0) return 1
  const power = 10 ** Math.floor(Math.log10(least))
  return power * ([1, 2, 5].find((factor) => factor * power >= least) ?? 10)
}
