/** @import { Snapshot } from '../event-schemas.ts' */

import { element, mark, note, show, table } from './elements.js'
import { duration } from './format.js'

/** @type {Map<string, Parameters<typeof mark>[0]>} */
const tones = new Map([
  ['done', 'good'],
  ['resolved', 'good'],
  ['running', 'busy'],
  ['failed', 'bad'],
  ['raised', 'bad']
])
const kinds = { repair: 'Repair', members: 'Members', backup: 'Backup', alarm: 'Alarm' }
const times = new Intl.DateTimeFormat(undefined, { dateStyle: 'medium', timeStyle: 'medium' })

/** @param {Snapshot} snapshot */
export function showHistory({ history }) {
  const changes = history.filter(({ kind }) => kind === 'members')
  show('history', tableOf(history, 'No repair, membership change, backup or alarm yet.'))
  show('changes', tableOf(changes, 'There has been no membership change yet.'))
}

/** @type {(history: Snapshot['history'], none: string) => Element} */
function tableOf(history, none) {
  const rows = history.map(({ kind, subject, outcome, detail, startedAt, finishedAt }) => [
    kinds[kind],
    element('span', { class: 'prose' }, subject, element('small', {}, detail)),
    mark(tones.get(outcome) ?? 'warn', outcome),
    times.format(new Date(startedAt)),
    finishedAt === null
      ? '–'
      : duration(Math.max(0, Date.parse(finishedAt) - Date.parse(startedAt)) / 1000)
  ])
  return rows.length === 0
    ? note(none)
    : table(['Kind', 'What', 'Outcome', 'Started', 'Took'], rows)
}
