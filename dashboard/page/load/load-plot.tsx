import { useLayoutEffect, useRef } from 'preact/hooks'
import uPlot from 'uplot'
import { commaList, timeText } from '../format.ts'
import type { LoadHistory, LoadPoint } from './load-history.ts'

export interface PlotKind {
  readonly caption: string
  readonly lines: readonly { field: keyof LoadPoint; label: string }[]
  /** The plot is shown even while all its values are zero. */
  readonly isAlwaysShown?: true
  /** The figure in the caption. */
  headline(latest: LoadPoint): number | null
  format(value: number): string
}

const height = 130
const lineColours = ['--accent', '--second-line', '--bad']

export function LoadPlot({ kind, history }: { kind: PlotKind; history: LoadHistory | null }) {
  const container = useRef<HTMLDivElement>(null)
  const plot = useRef<uPlot>(null)
  const { samples = [], startedAt = 0 } = history ?? {}
  const series = kind.lines.map(({ field }) =>
    samples.map((sample) => (sample.at < startedAt ? null : sample[field]))
  )

  useLayoutEffect(() => {
    const target = container.current
    if (target === null) return undefined
    const created = new uPlot(plotOptions(kind, target), [[], ...series.map(() => [])], target)
    const resizes = new ResizeObserver(() => created.setSize({ width: target.clientWidth, height }))
    resizes.observe(target)
    plot.current = created
    return () => {
      resizes.disconnect()
      created.destroy()
    }
  }, [kind])

  useLayoutEffect(() => {
    plot.current?.setData([samples.map(({ at }) => at), ...series])
  }, [kind, history])

  const latest = samples.at(-1)
  const headline = latest === undefined ? null : kind.headline(latest)
  const peaks = kind.lines.map(
    ({ label }, i) => `${label} up to ${kind.format(Math.max(0, ...(series[i] ?? []).map(Number)))}`
  )
  return (
    <figure>
      <figcaption>
        {kind.caption} <b>{headline === null ? '–' : kind.format(headline)}</b>
      </figcaption>
      <div class="plot" role="img" aria-label={commaList(...peaks)} ref={container} />
    </figure>
  )
}

function plotOptions({ lines, format }: PlotKind, target: HTMLElement): uPlot.Options {
  // A canvas cannot use CSS variables. Resolving them on each draw follows the colour scheme.
  const colour = (variable: string | undefined) => () => {
    target.style.outlineColor = `var(${variable})`
    return getComputedStyle(target).outlineColor
  }
  const grid = { stroke: colour('--line'), width: 1 }
  const axis = { stroke: colour('--muted'), grid, ticks: { show: false }, font: '11px system-ui' }
  const series = lines.map(
    ({ label }, i): uPlot.Series => ({
      label,
      stroke: colour(lineColours[i]),
      width: 1.5,
      ...(i === 0 && { fill: colour('--area') }),
      dash: i === 0 ? [] : [6 / i, 3],
      points: { show: false, size: 5, fill: colour(lineColours[i]), filter: isolatedPoints },
      value: (_plot, value: number | null) => (value === null ? '' : format(value))
    })
  )
  return {
    width: target.clientWidth,
    height,
    padding: [12, 18, 0, 0],
    legend: { markers: { stroke: (_plot, index) => `var(${lineColours[index - 1]})` } },
    cursor: { drag: { x: false, y: false } },
    scales: { y: { range: (_plot, _min, max) => [0, Math.max(4, (max ?? 0) * 1.1)] } },
    axes: [
      {
        ...axis,
        size: 24,
        grid: { show: false },
        incrs: [60, 120, 300, 600, 1800, 3600, 7200],
        // The hours and minutes.
        values: (_plot, ticks) => ticks.map((seconds) => timeText(seconds * 1000).slice(-8, -3))
      },
      { ...axis, size: 50, space: 24, values: (_plot, ticks) => ticks.map((tick) => format(tick)) }
    ],
    series: [{}, ...series]
  }
}

/** Finds the values between two gaps. They are drawn as dots, because a line needs two points. */
function isolatedPoints({ data }: uPlot, series: number): number[] {
  const isValue = (i: number) => typeof data[series]?.[i] === 'number'
  return [...data[0].keys()].filter((i) => isValue(i) && !isValue(i - 1) && !isValue(i + 1))
}
