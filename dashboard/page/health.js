/** @import { StateEvent, Topology } from '../event-schemas.ts' */

import { call } from './actions.js'
import { bold, element, mark, paragraph, show, table } from './elements.js'
import { count, duration, list, plural, size } from './format.js'

const quarantineShown = 20
/** A write is normally proven within this many repair intervals. */
const normalLagIntervals = 3

/** @type {(state: StateEvent, topology: Topology | null) => void} */
export function showHealth(state, topology) {
  showHints(state)
  showWatermarks(state, topology)
  void showQuarantine(state)
  showDamage(state)
}

/** @param {StateEvent} state */
function showHints({ hints }) {
  if (hints.length === 0) return show('hints', mark('good', 'None'))
  const rows = hints.map(({ target, count: objects, bytes, oldestSeconds }) => [
    target,
    count(objects),
    size(bytes),
    oldestSeconds === null ? '–' : duration(oldestSeconds)
  ])
  show('hints', table(['Target', 'Objects', 'Size', 'Oldest'], rows))
}

/** @type {(state: StateEvent, topology: Topology | null) => void} */
function showWatermarks({ watermarks, repair, at }, topology) {
  if (topology?.change) {
    return show('watermarks', mark('idle', 'Paused'), ' until the change of the members ends.')
  }
  const { lagging, pairs, membersUnreported, behind } = watermarks
  const seconds = watermarks.oldestSeconds ?? 0
  const partitions = plural(watermarks.partitions, 'partition')
  const changedMs = Date.parse(topology?.history.at(-1)?.finished ?? '') || 0
  const unexplained = Math.min(seconds, (at - changedMs) / 1000)
  const isNormal = unexplained <= normalLagIntervals * repair.background.intervalSeconds
  const current = paragraph(mark('good', 'Current'), `: all writes to ${partitions} are proven.`)
  const lag = paragraph(
    mark(isNormal ? 'idle' : 'warn', 'Lagging'),
    ` in ${count(lagging)} of ${partitions}, by up to ${duration(seconds)}.`,
    isNormal ? ' This is normal after a start or a change, and during writes.' : null
  )
  const causes = pairs.map(({ nodes, unproven, lagging: late }) => {
    const counts = list(unproven > 0 && `${unproven} unproven`, late > 0 && `${late} lagging`)
    return paragraph(bold(nodes.join(' – ')), `: ${counts}`)
  })
  for (const id of membersUnreported) causes.push(paragraph(bold(id), ' has never sent a report'))
  if (behind > 0) causes.push(paragraph(`This node is behind in ${plural(behind, 'partition')}`))
  show('watermarks', lagging === 0 ? current : lag, ...causes)
}

let quarantinedBefore = -1

/** @param {StateEvent} state */
async function showQuarantine({ quarantine }) {
  if (quarantine.count === quarantinedBefore) return
  quarantinedBefore = quarantine.count
  if (quarantine.count === 0) return show('quarantine', mark('good', 'Empty'))
  const heading = paragraph(
    mark('bad', plural(quarantine.count, 'resurrected version')),
    `, ${size(quarantine.bytes)}. Restore or drop them with `,
    element('code', {}, 'anneal quarantine')
  )
  /** @type {readonly { bucket: string, key: string, from: string, since: string }[]} */
  const entries = await call('GET', `/admin/quarantine?limit=${quarantineShown}`).catch(() => [])
  const rows = entries.map(({ bucket, key, from, since }) => [`${bucket}/${key}`, from, since])
  show('quarantine', heading, table(['Key', 'From', 'Since'], rows))
}

/** @param {StateEvent} state */
function showDamage({ damage }) {
  const { isSalvaged, rows, unreadableSlices, leaves, scrubbedRows, scrubRounds } = damage
  const found = list(
    isSalvaged && 'database salvaged',
    rows > 0 && plural(rows, 'damaged row'),
    unreadableSlices > 0 && plural(unreadableSlices, 'unreadable key range'),
    leaves > 0 && plural(leaves, 'damaged leaf', 'damaged leaves')
  )
  show(
    'damage',
    found === '' ? mark('good', 'None found') : mark('bad', found),
    `. The scrub has checked ${plural(scrubbedRows, 'row')} (${plural(scrubRounds, 'full round')}).`
  )
}
