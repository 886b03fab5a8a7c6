import { readFileSync } from 'node:fs'
import type { Command } from 'commander'
import { sum } from '../../core/lists.ts'
import type { RepairTurn } from './cassandra/command.ts'
import type { CompareReport } from './compare/compare.ts'
import { showNumber, spread } from './figures.ts'
import type { IllnessReport } from './illness/command.ts'

/** One measurement. The bar of a store in a group is the median of its measurements. */
interface Measurement {
  readonly group: string
  readonly store: string
  readonly value: number
}

interface Panel {
  readonly title: string
  readonly measurements: readonly Measurement[]
}

/** All lengths are in pixels. */
const layout = { column: 500, label: 170, bar: 190, line: 13, gap: 7, title: 44 }

export function registerChart(bench: Command): void {
  bench
    .command('chart')
    .description(
      'print an SVG chart of what `compare`, `illness` and `cassandra` print with --json'
    )
    .argument('<compare>')
    .argument('<illness>')
    .argument('<cassandra>')
    .action((compare: string, illness: string, cassandra: string) => {
      const read = (file: string) => JSON.parse(readFileSync(file, 'utf8'))
      const besideEtcd = [ratePanel(read(compare)), illnessPanel(read(illness))]
      process.stdout.write(drawChart([besideEtcd, repairPanels(read(cassandra).reports)]))
    })
}

function ratePanel({ reports }: CompareReport): Panel {
  const measurements = reports.flatMap(({ workload, stores }) =>
    stores.flatMap(({ store, runs }) =>
      runs.map((run) => ({ group: workload, store, value: run.opsPerSecond }))
    )
  )
  return { title: 'Keys a second (more is better)', measurements }
}

function illnessPanel({ reports }: IllnessReport): Panel {
  return {
    title: 'p99 with one sick node, from 3 s after the onset, in ms',
    measurements: reports.map((row) => ({ group: row.illness, store: row.store, value: row.p99Ms }))
  }
}

function repairPanels(turns: readonly RepairTurn[]): Panel[] {
  const panelOf = (title: string, valueIn: (turn: RepairTurn) => number): Panel => ({
    title,
    measurements: turns.map((turn) => ({
      group: `${showNumber(turn.differences)} keys, ${turn.mode}`,
      store: turn.store,
      value: valueIn(turn)
    }))
  })
  return [
    panelOf('Time of a repair, in seconds', (turn) => turn.seconds),
    panelOf('Traffic of a repair, in KiB', (turn) => turn.loopbackBytes / 1024),
    panelOf("The clients' p99 before a repair, in ms", (turn) => turn.p99BeforeMs),
    panelOf("The clients' p99 during a repair, in ms", (turn) => turn.p99DuringMs)
  ]
}

/** Draws columns of panels as an SVG document. The bars of one panel share a linear scale. */
export function drawChart(columns: readonly (readonly Panel[])[]): string {
  const drawn = columns.map((panels) => panels.map(drawPanel))
  const placed = drawn.flatMap((panels, column) =>
    panels.map(({ svg }, index) => {
      const top = sum(panels.slice(0, index).map(({ height }) => height))
      return `<g transform="translate(${column * layout.column} ${top})">\n${svg}\n</g>`
    })
  )
  const height = Math.max(...drawn.map((panels) => sum(panels.map((panel) => panel.height))))
  const size = `width="${columns.length * layout.column}" height="${height + layout.gap}"`
  return `<svg xmlns="http://www.w3.org/2000/svg" ${size} font-family="sans-serif" font-size="11" fill="#333">
<rect ${size} fill="white"/>
${placed.join('\n')}
</svg>
`
}

function drawPanel({ title, measurements }: Panel): { svg: string; height: number } {
  const groups = Map.groupBy(mediansOf(measurements), ({ group }) => group)
  const longest = Math.max(...[...groups.values()].flat().map(({ value }) => value))
  const lines = [`<text x="12" y="26" font-size="13" font-weight="bold">${title}</text>`]
  let y = layout.title
  for (const [group, bars] of groups) {
    lines.push(`<text x="${layout.label - 8}" y="${y}" text-anchor="end">${group}</text>`)
    for (const { store, value } of bars) {
      const width = Math.max(1, Math.round((layout.bar * value) / longest))
      const text = `${showNumber(value, value < 10 ? 1 : 0)} ${store}`
      lines.push(
        `<rect x="${layout.label}" y="${y - 9}" width="${width}" height="11" fill="${colourOf(store)}"/>`,
        `<text x="${layout.label + width + 4}" y="${y}">${text}</text>`
      )
      y += layout.line
    }
    y += layout.gap
  }
  return { svg: lines.join('\n'), height: y - layout.line }
}

export function colourOf(store: string): string {
  if (store.startsWith('Anneal')) return '#0b4f9e'
  return store.startsWith('Cassandra') ? '#009e73' : '#e69f00'
}

function mediansOf(measurements: readonly Measurement[]): Measurement[] {
  const bars = Map.groupBy(measurements, ({ group, store }) => `${group}/${store}`)
  return [...bars.values()].flatMap((same) => {
    const value = spread(same.map((one) => one.value))?.median ?? Number.NaN
    return same.slice(0, 1).map((first) => ({ ...first, value }))
  })
}
