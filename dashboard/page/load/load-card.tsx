import { useState } from 'preact/hooks'
import { Card } from '../components/card.tsx'
import { Note } from '../components/text.tsx'
import { usePolled } from '../hooks/use-polled.ts'
import { fetchLoadHistory, type LoadHistory, type LoadQuery } from './load-history.ts'
import { LoadPlot, type PlotKind } from './load-plot.tsx'

/** The time that the plots show. A page has one card at a time, and the user's choice outlives it. */
let chosenSeconds = 900

interface LoadCardProps extends Omit<LoadQuery, 'rangeSeconds'> {
  isShown: boolean
}

/** Every node has to answer each refresh, so a large cluster is asked less often. */
const refreshMs = { min: 4000, perNode: 600 }

const compactText = new Intl.NumberFormat('en', {
  notation: 'compact',
  maximumSignificantDigits: 3
}).format

function latencyText(ms: number): string {
  return ms < 1000 ? `${Number(ms.toPrecision(2))} ms` : `${(ms / 1000).toFixed(1)} s`
}

const plots: PlotKind[] = [
  {
    caption: 'Requests per second',
    isAlwaysShown: true,
    lines: [
      { field: 'reads', label: 'reads' },
      { field: 'writes', label: 'writes' },
      { field: 'errors', label: 'errors' }
    ],
    headline: ({ reads, writes }) => reads + writes,
    format: compactText
  },
  {
    caption: 'Median latency',
    lines: [
      { field: 'p50Ms', label: 'median' },
      { field: 'p99Ms', label: '99th percentile' }
    ],
    headline: ({ p50Ms }) => p50Ms || null,
    format: latencyText
  },
  {
    caption: 'Repaired rows per second',
    lines: [{ field: 'rowsRepaired', label: 'rows repaired or moved' }],
    headline: ({ rowsRepaired }) => rowsRepaired,
    format: compactText
  },
  {
    caption: 'Hints waiting',
    lines: [{ field: 'hints', label: 'writes kept for other nodes' }],
    headline: ({ hints }) => hints,
    format: compactText
  }
]

const percent = (value: number) => `${compactText(value)} %`

/** The page of a node has these too. */
const machinePlots: PlotKind[] = [
  {
    caption: 'CPU',
    lines: [{ field: 'cpuPercent', label: 'share of one core' }],
    headline: ({ cpuPercent }) => cpuPercent,
    format: percent
  },
  {
    caption: 'Disk',
    lines: [{ field: 'diskPercent', label: 'space in use' }],
    headline: ({ diskPercent }) => diskPercent,
    format: percent
  }
]

export function LoadCard({ name, nodes, nowMs, isShown }: LoadCardProps) {
  const [rangeSeconds, setRangeSeconds] = useState(chosenSeconds)
  const { data: history, error } = usePolled<LoadHistory>(
    (previous) => fetchLoadHistory({ name, nodes, nowMs, rangeSeconds }, previous),
    {
      isEnabled: isShown,
      intervalMs: Math.max(refreshMs.min, refreshMs.perNode * nodes.length),
      reloadOn: rangeSeconds
    }
  )
  const hasValues = ({ lines }: PlotKind) =>
    history?.samples.some((sample) => lines.some(({ field }) => sample[field]))
  const shown = plots
    .concat(name === '' ? [] : machinePlots)
    .filter((kind) => kind.isAlwaysShown || hasValues(kind))
  const aside = (
    <>
      <Note>{error || history?.note}</Note>
      <select
        id="range"
        aria-label="Time shown"
        value={rangeSeconds}
        onChange={(event) => {
          chosenSeconds = Number(event.currentTarget.value)
          setRangeSeconds(chosenSeconds)
        }}
      >
        <option value="900">Last 15 minutes</option>
        <option value="3600">Last hour</option>
        <option value="21600">Last 6 hours</option>
      </select>
    </>
  )
  return (
    <Card heading="Load" aside={aside}>
      <div class="plots">
        {shown.map((kind) => (
          <LoadPlot key={kind.caption} kind={kind} history={history} />
        ))}
      </div>
    </Card>
  )
}
