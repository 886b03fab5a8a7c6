import { colourOf } from '../chart.ts'
import { showNumber } from '../figures.ts'
import type { RatePoint } from './capacity.ts'

interface Line {
  readonly name: string
  readonly points: readonly RatePoint[]
}

/** All lengths are in pixels. */
const plot = { left: 60, top: 44, width: 620, height: 280 }
const dashes = ['none', '7 3', '2 2', '7 3 2 3']

/** Draws the goodput against the offered load as an SVG document. The lines of a store have one colour and different dashes. */
export function drawGoodput(lines: readonly Line[]): string {
  const all = lines.flatMap(({ points }) => points)
  const across = axisUpTo(Math.max(...all.map(({ offered }) => offered)))
  const up = axisUpTo(Math.max(...all.map(({ goodput }) => goodput)))
  const [right, bottom] = [plot.left + plot.width, plot.top + plot.height]
  const x = (rate: number) => plot.left + Math.round((plot.width * rate) / across.end)
  const y = (rate: number) => bottom - Math.round((plot.height * rate) / up.end)
  const parts = [
    ...up.ticks.flatMap((rate) => [
      `<path d="M${plot.left} ${y(rate)}H${right}" stroke="#ddd"/>`,
      `<text x="${plot.left - 8}" y="${y(rate) + 4}" text-anchor="end">${showNumber(rate)}</text>`
    ]),
    ...across.ticks.map(
      (rate) =>
        `<text x="${x(rate)}" y="${bottom + 16}" text-anchor="middle">${showNumber(rate)}</text>`
    ),
    ...lines.flatMap(({ name, points }, index) => {
      const sorted = points.toSorted((a, b) => a.offered - b.offered)
      const path = sorted.map(({ offered, goodput }) => `L${x(offered)} ${y(goodput)}`).join('')
      const twins = lines.slice(0, index).filter((line) => colourOf(line.name) === colourOf(name))
      const dash = dashes[twins.length % dashes.length]
      const pen = `fill="none" stroke="${colourOf(name)}" stroke-width="2" stroke-dasharray="${dash}"`
      const legendY = plot.top + 18 * index
      return [
        `<path d="M${x(0)} ${y(0)}${path}M${right + 20} ${legendY}h32" ${pen}/>`,
        `<text x="${right + 58}" y="${legendY + 4}">${name}</text>`
      ]
    })
  ]
  const size = `width="1000" height="${bottom + 44}"`
  return `<svg xmlns="http://www.w3.org/2000/svg" ${size} font-family="sans-serif" font-size="11" fill="#333">
<rect ${size} fill="white"/>
<text x="12" y="26" font-size="13" font-weight="bold">Requests a second that succeed within a second (more is better)</text>
<text x="${plot.left + plot.width / 2}" y="${bottom + 34}" text-anchor="middle">offered requests a second</text>
${parts.join('\n')}
</svg>
`
}

/** Chooses at most eight round steps that reach `highest`. */
function axisUpTo(highest: number): { end: number; ticks: number[] } {
  const step = [100, 200, 500, 1000, 2000, 5000].find((size) => 8 * size >= highest) ?? 10_000
  const steps = Math.max(1, Math.ceil(highest / step))
  return { end: steps * step, ticks: Array.from({ length: steps + 1 }, (_, i) => i * step) }
}
