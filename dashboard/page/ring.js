/** @import { Snapshot } from './connection.js' */

import { arc, bands, centre, partitionsPerArc } from './arcs.js'
import { nodeColour } from './colours.js'
import { byId, element, show, swatch } from './elements.js'
import { duration, list } from './format.js'

const inner = 78
const outer = 112
/** A shared arc shows the highest rank. `extent` makes states distinguishable without colour. */
const states = {
  equal: { rank: 0, extent: 0, text: 'equal when last compared' },
  waiting: { rank: 1, extent: 0, text: 'waiting to be compared' },
  never: { rank: 2, extent: -14, text: 'not compared yet' },
  differs: { rank: 3, extent: 12, text: 'known to differ' },
  running: { rank: 4, extent: 12, text: 'being compared now' }
}
const ageLimitsSeconds = [120, 900, 7200]
const repairLabels = {
  'age-0': 'verified within 2 minutes',
  'age-1': 'within 15 minutes',
  'age-2': 'within 2 hours',
  'age-3': 'longer ago',
  running: 'being compared now (raised)',
  differs: 'known to differ (raised)',
  never: 'not verified yet (thin)'
}

/** @type {'owner' | 'age'} */
let colouring = 'owner'
/** @type {Snapshot | null} */
let latest = null
let selected = -1

const svg = byId('ring')

/** @param {Snapshot} snapshot */
export function showRing(snapshot) {
  latest = snapshot
  draw()
}

for (const button of document.querySelectorAll('[data-ring]')) {
  button.addEventListener('click', () => {
    colouring = button.getAttribute('data-ring') === 'age' ? 'age' : 'owner'
    for (const other of document.querySelectorAll('[data-ring]')) {
      other.setAttribute('aria-pressed', String(other === button))
    }
    draw()
  })
}

svg.addEventListener('pointerover', (event) => {
  const arc = event.target instanceof Element ? event.target.getAttribute('data-partition') : null
  if (arc !== null) select(Number(arc))
})

svg.addEventListener('keydown', (event) => {
  const steps = { ArrowRight: 1, ArrowDown: 1, ArrowLeft: -1, ArrowUp: -1 }
  const partitions = latest?.ring.replicas.length ?? 0
  const step = steps[/** @type {keyof typeof steps} */ (event.key)]
  if (step === undefined || partitions === 0) return
  event.preventDefault()
  select((Math.max(selected, step > 0 ? -1 : 0) + step + partitions) % partitions)
})

/** @param {number} partition */
function select(partition) {
  selected = partition
  draw()
  describe()
}

function draw() {
  if (latest === null) return
  const { ring, partitions, state } = latest
  const total = ring.replicas.length
  const size = partitionsPerArc(total)
  const byRank = partitions.toSorted((a, b) => states[a.state].rank - states[b.state].rank)
  const worst = new Map(byRank.map((one) => [one.id - (one.id % size), one]))
  const arcs = []
  for (let first = 0; first < total; first += size) {
    const partition = worst.get(first)
    const owner = ring.replicas[first]?.[0] ?? -1
    const colour =
      colouring === 'owner' ? nodeColour(ring.nodes[owner]) : repairColour(partition, state.at)
    const extent = colouring === 'age' && partition ? states[partition.state].extent : 0
    const selection = selected >= first && selected < first + size ? ' selected' : ''
    arcs.push(arc(first, total, [inner, outer + extent], `arc ${colour}${selection}`))
  }
  const progress = latest.topology?.change?.partitions
  const words = progress
    ? centre(String(progress.done), `of ${progress.total} partitions done`)
    : centre(String(total), 'partitions')
  show('ring', ...arcs, ...(colouring === 'owner' ? incomingBands(latest) : []), ...words)
  show('ring-legend', ...(colouring === 'owner' ? ownerLegend(latest) : repairLegend(latest)))
}

/** @type {(partition: Snapshot['partitions'][number] | undefined, nowMs: number) => string} */
function repairColour(partition, nowMs) {
  if (partition === undefined) return 'elsewhere'
  const { state, equalAt } = partition
  if (state === 'differs' || state === 'running') return state
  if (equalAt === null) return 'never'
  return `age-${ageLimitsSeconds.filter((limit) => nowMs / 1000 - equalAt >= limit).length}`
}

/**
 * Marks the partitions of the running change, in the colours of their new replicas if they get any.
 * @param {Snapshot} snapshot
 */
function incomingBands({ ring, topology }) {
  const waiting = new Set(topology?.change?.partitions.waiting)
  return ring.incoming.flatMap((nodes, id) => {
    const isDone = Boolean(topology?.change) && !waiting.has(id)
    const classes = nodes.map((node) => `${nodeColour(ring.nodes[node])}${isDone ? '' : ' pale'}`)
    if (waiting.has(id) && nodes.length === 0) classes.push('never')
    return bands(id, ring.replicas.length, [outer + 3, outer + (isDone ? 17 : 8)], classes)
  })
}

/** @param {Snapshot} snapshot */
function ownerLegend({ ring, topology }) {
  const items = ring.nodes.flatMap((id, index) => {
    const owned = ring.replicas.filter(([owner]) => owner === index).length
    const held = ring.replicas.filter((replicas) => replicas.includes(index)).length
    const gets = ring.incoming.filter((replicas) => replicas.includes(index)).length
    const figures = list(
      held > 0 && `owns ${owned}, replicates ${held}`,
      gets > 0 && `gets ${gets}`
    )
    return figures === '' ? [] : [legendItem(nodeColour(id), id, figures)]
  })
  if (!topology?.change) return items
  const band = 'Outer band: thin where the change has work left, thick where a new replica is done.'
  return [...items, element('li', { class: 'quiet' }, band)]
}

/** @param {Snapshot} snapshot */
function repairLegend({ ring, partitions, state }) {
  const colours = partitions.map((partition) => repairColour(partition, state.at))
  const items = Object.entries(repairLabels).map(([colour, label]) =>
    legendItem(colour, label, colours.filter((other) => other === colour).length)
  )
  const elsewhere = ring.replicas.length - partitions.length
  return elsewhere > 0 ? [...items, legendItem('elsewhere', 'not on this node', elsewhere)] : items
}

/** @type {(colour: string, label: string, figure: string | number) => Element} */
function legendItem(colour, label, figure) {
  const value = element('span', { class: 'legend-figure' }, String(figure))
  return element('li', {}, swatch(colour), label, value)
}

function describe() {
  if (latest === null) return
  const { ring, partitions, state } = latest
  const [owner = 'none', ...others] = (ring.replicas[selected] ?? []).map(
    (index) => ring.nodes[index]
  )
  const partition = partitions.find(({ id }) => id === selected)
  const parts = [`Partition ${selected}: owner ${owner}`]
  if (others.length > 0) parts.push(`other replicas ${others.join(', ')}`)
  const incoming = (ring.incoming[selected] ?? []).map((index) => ring.nodes[index])
  if (incoming.length > 0) parts.push(`moves to ${incoming.join(', ')}`)
  parts.push(partition ? states[partition.state].text : `not compared by ${state.node.id}`)
  if (partition?.equalAt) {
    parts.push(`last verified ${duration(Math.max(0, state.at / 1000 - partition.equalAt))} ago`)
  }
  show('ring-detail', `${parts.join('; ')}.`)
}
