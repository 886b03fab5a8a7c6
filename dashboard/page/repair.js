/** @import { StateEvent } from '../event-schemas.ts' */

import { bold, element, mark, note, paragraph, progressBar, show, table } from './elements.js'
import { count, duration, list, plural, size } from './format.js'

/** @typedef {StateEvent['repair']} Repair */

/** @param {StateEvent} state */
export function showRepair({ repair: { background, totals, sessions, runs, peers }, at }) {
  const { state, reason, bytesPerSecond, bytesPerSecondMax, intervalSeconds } = background
  show('repair-state', mark(state === 'running' ? 'good' : 'warn', state))
  show(
    'repair-reason',
    reason && `${reason} · `,
    `Compares all partitions every ${duration(intervalSeconds)}. `,
    `Rate limit ${size(bytesPerSecond)}/s of ${size(bytesPerSecondMax)}/s.`
  )
  showTotals(totals)
  const idle = sessions.length === 0 ? note('This node has no session running.') : null
  show('sessions', idle, ...sessions.map((session) => sessionItem(session, at)))
  const rows = peers.map(({ peer, up, partitions, priority, reason }) => [
    peer,
    plural(partitions, 'partition'),
    priority === 0 ? 'none' : plural(priority, 'partition'),
    reason ?? (up ? 'ready' : 'down')
  ])
  show('repair-peers', table(['Peer', 'Shared', 'Priority', 'Status'], rows))
  show('runs', runs.length === 0 ? note('None since the start.') : null, ...runs.map(runItem))
}

/** @param {Repair['totals']} totals */
function showTotals({ differences, rows, dataBytes, indexBytes, roundTrips, sessions }) {
  const facts = {
    'Keys that differed': count(differences),
    'Rows shipped': count(rows),
    'Rows per difference (1 is ideal)': differences && rows ? (rows / differences).toFixed(2) : '–',
    'Row bytes': size(dataBytes),
    'Index bytes': size(indexBytes),
    'Round trips': `${count(roundTrips)} in ${plural(sessions, 'session')}`
  }
  const items = Object.entries(facts).map(([term, value]) =>
    element('div', {}, element('dt', {}, term), element('dd', {}, value))
  )
  show('repair-totals', ...items)
}

/** @type {(session: Repair['sessions'][number], nowMs: number) => Element} */
function sessionItem(session, nowMs) {
  const { peer, rowsToShip, startedAt, run } = session
  const shipped = session.rowsSent + session.rowsReceived
  const seconds = startedAt === null ? 0 : Math.max(0, (nowMs - Date.parse(startedAt)) / 1000)
  const title = list(
    run === null ? ' in the background' : ` for repair ${run}`,
    plural(session.partitions, 'partition'),
    `running for ${duration(seconds)}`
  )
  const details = list(
    `${plural(session.keysCompared, 'key')} compared`,
    plural(session.differences, 'difference'),
    `${count(shipped)} of ${plural(shipped + rowsToShip, 'row')} shipped`,
    `${size(session.dataBytes)} of rows`,
    `${size(session.indexBytes)} of index`,
    shipped > 0 && rowsToShip > 0 && `about ${duration((rowsToShip * seconds) / shipped)} left`
  )
  const bar = progressBar(shipped, shipped + rowsToShip, `Rows shipped with ${peer}`)
  const heading = paragraph(bold(`With ${peer}`), title)
  return element('div', { class: 'session' }, heading, bar, note(details))
}

/** @type {Record<Repair['runs'][number]['state'], Parameters<typeof mark>[0]>} */
const runTones = { running: 'idle', done: 'good', failed: 'bad', cancelled: 'warn' }

/** @param {Repair['runs'][number]} run */
function runItem(run) {
  const { id, state, etaSeconds, skipped } = run
  const { done, total } = run.partitions
  const bound = done + run.underWay >= total ? 'about' : 'at least'
  const details = list(
    `${done} of ${total} pairs compared`,
    plural(run.differences, 'difference'),
    `${plural(run.rowsSent + run.rowsReceived, 'row')} shipped (${size(run.dataBytes)})`,
    etaSeconds !== null && `${bound} ${duration(etaSeconds)} left`,
    skipped.length > 0 && `unreachable: ${skipped.join(', ')}`,
    run.reason
  )
  const mode = run.dryRun ? 'dry run' : run.mode
  const heading = paragraph(mark(runTones[state], state), ` ${mode} `, element('code', {}, id))
  const bar = state === 'running' ? progressBar(done, total, `Repair ${id}`) : null
  return element('div', { class: 'session' }, heading, bar, note(details))
}
