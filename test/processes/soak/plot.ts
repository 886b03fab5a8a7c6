import type { SoakEvent, SoakSample } from './journal.ts'
import { percentileOf, type SoakFigure, soakFigures } from './levelling.ts'

const [width, height] = [400, 115]
const [cellWidth, cellHeight, headHeight] = [470, 175, 45]
const colours = { n2: '#e69f00', n3: '#009e73', clients: '#cc79a7', n1: '#0b4f9e' }

/** Draws one panel for each figure, as an SVG document. */
export function plotSoak(samples: readonly SoakSample[], events: readonly SoakEvent[]): string {
  const faults = events.filter(({ kind }) => kind === 'fault')
  const panels = soakFigures.map((figure, at) => {
    const [x, y] = [55 + (at % 2) * cellWidth, headHeight + 25 + Math.floor(at / 2) * cellHeight]
    return `<g transform="translate(${x} ${y})">\n${panel(figure, samples, faults)}\n</g>`
  })
  const legend = [
    [colours.n1, 55, 'n1 (never disturbed)'],
    [colours.n2, 215, 'n2'],
    [colours.n3, 255, 'n3'],
    [colours.clients, 295, 'load generator']
  ].map(
    ([fill, x, name]) => `<text x="${x}" y="24" fill="${fill}" font-weight="bold">${name}</text>`
  )
  const size = `width="${2 * cellWidth + 10}" height="${headHeight + Math.ceil(panels.length / 2) * cellHeight}"`
  return `<svg xmlns="http://www.w3.org/2000/svg" ${size} font-family="sans-serif" font-size="12" fill="#333">
<rect ${size} fill="white"/>
${legend.join('\n')}
<text x="${55 + cellWidth}" y="24">Red marks are faults. The shaded quarters are compared.</text>
${panels.join('\n')}
</svg>
`
}

function panel(
  figure: SoakFigure,
  samples: readonly SoakSample[],
  faults: readonly SoakEvent[]
): string {
  const endSeconds = samples.at(-1)?.seconds || 1
  const lines = [
    ...Object.entries(colours).map(([id, colour]) => ({ series: `${id}.${figure.name}`, colour })),
    { series: figure.name, colour: '#333' }
  ]
  const values = lines.flatMap(({ series }) =>
    samples.flatMap(({ figures }) => figures[series] ?? [])
  )
  // Latency spans from milliseconds to the seconds of a fault.
  const isLog = figure.name === 'p99'
  const scale = (value: number) => (isLog ? Math.log10(Math.max(1, value)) : value)
  const highest = scale(percentileOf(values, 100)) || 1
  const step = isLog ? 1 : roundStep(highest / 4)
  const top = Math.ceil(highest / step) * step
  const x = (seconds: number) => ((seconds / endSeconds) * width).toFixed(1)
  const y = (scaled: number) => (height - (scaled / top) * height).toFixed(1)
  const paths = lines.flatMap(({ series, colour }) => {
    const points = samples.map(({ seconds, figures: { [series]: value } }, at) => {
      const command = samples[at - 1]?.figures[series] === undefined ? 'M' : 'L'
      return value === undefined ? '' : `${command}${x(seconds)} ${y(scale(value))}`
    })
    const stroke = `stroke="${colour}" stroke-width="${series.startsWith('n1') ? 1.3 : 0.8}"`
    return points.some(Boolean) ? `<path d="${points.join('')}" fill="none" ${stroke}/>` : []
  })
  return [
    `<text y="-9" font-weight="bold">${figure.title}</text>`,
    ...[1, 3].map(
      (at) =>
        `<rect x="${(at * width) / 4}" width="${width / 4}" height="${height}" fill="#f2f4f7"/>`
    ),
    ...ticks(top, step).flatMap((at) => [
      `<path d="M0 ${y(at)}h${width}" stroke="#ddd"/>`,
      `<text x="-6" y="${y(at)}" dy="4" text-anchor="end">${isLog ? 10 ** at : at}</text>`
    ]),
    ...ticks(endSeconds / 60, roundStep(endSeconds / 60 / 7)).map(
      (at) =>
        `<text x="${x(at * 60)}" y="${height + 19}" text-anchor="middle">${at || '0 min'}</text>`
    ),
    ...faults.map(({ seconds }) => `<path d="M${x(seconds)} ${height}v5" stroke="#d11"/>`),
    ...paths
  ].join('\n')
}

/** The next number of the form 1, 2 or 5 times a power of ten. */
function roundStep(least: number): number {
  const power = 10 ** Math.floor(Math.log10(least))
  return power * ([1, 2, 5].find((factor) => factor * power >= least) ?? 10)
}

function ticks(top: number, step: number): number[] {
  const length = Math.floor(top / step + 0.02) + 1
  return Array.from({ length }, (_, at) => Number((at * step).toPrecision(6)))
}
