/** @import { StateEvent } from '../event-schemas.ts' */

import uPlot from '/dashboard/uplot.js'
import { byId, show } from './elements.js'
import { count, millis } from './format.js'

const secondsShown = 300
const height = 180
const lineColours = /** @type {const} */ (['--accent', '--second-line'])

/** @type {[seconds: number, ...values: (number | null)[]][]} Values: reads, writes, p50, p99. */
let samples = []

const plots = [
  createPlot('rate-plot', ['reads per second', 'writes per second'], count, 5),
  createPlot('latency-plot', ['p50', 'p99'], millis, 1)
]

/** @param {StateEvent} state */
export function showRequests({ requests: { perSecond, p50Ms, p99Ms }, at }) {
  const { get = 0, head = 0, put = 0, post = 0, delete: deletes = 0 } = perSecond
  const reads = get + head
  const writes = put + post + deletes
  show('rate-now', `${count(reads)} reads, ${count(writes)} writes`)
  show('latency-now', p50Ms && p99Ms ? `p50 ${millis(p50Ms)}, p99 ${millis(p99Ms)}` : 'no requests')
  const scale = { min: at / 1000 - secondsShown, max: at / 1000 }
  samples = samples.filter(([seconds]) => seconds >= scale.min && seconds < scale.max)
  samples.push([scale.max, reads, writes, p50Ms, p99Ms])
  for (const [index, plot] of plots.entries()) {
    const lines = [1, 2].map((line) => samples.map((sample) => sample[2 * index + line] ?? null))
    plot.setData([samples.map(([seconds]) => seconds), ...lines], false)
    plot.setScale('x', scale)
  }
}

/** Leaves a gap in the lines for the time without a connection. */
export function breakPlots() {
  const last = samples.at(-1)
  if (last !== undefined) samples.push([last[0] + 0.5])
}

/**
 * @param {string} id
 * @param {[string, string]} labels
 * @param {(value: number) => string} format
 * @param {number} axisMin The y axis extends at least to this value.
 */
function createPlot(id, labels, format, axisMin) {
  const target = byId(id)
  // A canvas cannot use CSS variables. Resolving them on each draw follows the colour scheme.
  const colour = (/** @type {string} */ name) => () => {
    target.style.outlineColor = `var(${name})`
    return getComputedStyle(target).outlineColor
  }
  const grid = { stroke: colour('--line'), width: 1 }
  const axis = { stroke: colour('--muted'), grid, ticks: grid }
  const line = { width: 2, points: { show: false } }
  /** @type {uPlot.Options} */
  const options = {
    width: target.clientWidth,
    height,
    legend: {
      live: false,
      markers: { stroke: (_plot, index) => `var(${lineColours[index - 1]})` }
    },
    cursor: { drag: { x: false, y: false } },
    scales: { y: { range: (_plot, _min, max) => [0, Math.max(axisMin, (max ?? 0) * 1.1)] } },
    axes: [
      { ...axis, values: (_plot, ticks) => ticks.map(timeOfDay) },
      { ...axis, size: 64, values: (_plot, ticks) => ticks.map(format) }
    ],
    series: [
      {},
      { ...line, label: labels[0], stroke: colour(lineColours[0]) },
      { ...line, label: labels[1], stroke: colour(lineColours[1]), dash: [6, 4] }
    ]
  }
  const plot = new uPlot(options, [[], [], []], target)
  new ResizeObserver(() => plot.setSize({ width: target.clientWidth, height })).observe(target)
  return plot
}

/** @param {number} seconds */
function timeOfDay(seconds) {
  const options = /** @type {const} */ ({ hour: '2-digit', minute: '2-digit', hourCycle: 'h23' })
  return new Date(seconds * 1000).toLocaleTimeString('en', options)
}
