/** @import { Topology } from '../event-schemas.ts' */

import { call, confirm } from './actions.js'
import {
  bold,
  byId,
  element,
  mark,
  note,
  paragraph,
  progressBar,
  show,
  table,
  withCode
} from './elements.js'
import { count, duration, list, plural, size } from './format.js'
import { describeSteps } from './plan.js'

const phases = {
  filling: ['Fill', 'The new replicas copy their rows. The old replicas serve all requests.'],
  joint: ['Switch over', 'Requests need a quorum of both the old and the new replicas.'],
  handover: [
    'Hand over',
    'The new replicas serve. The former ones hand over and delete their rows.'
  ]
}

/** @type {Record<Topology['history'][number]['outcome'], Parameters<typeof mark>[0]>} */
const tones = { running: 'idle', completed: 'good', cancelled: 'warn', superseded: 'warn' }

byId('cancel-change').addEventListener('click', () =>
  confirm({
    title: 'Cancel the change?',
    text: 'The cluster returns to the members that it had before. Rows that have moved go back. A dead node whose removal has passed the fill phase stays removed.',
    go: 'Cancel the change',
    run: async () => {
      const { layout } = await call('POST', '/admin/topology/cancel')
      return layout === null ? 'There was no change to cancel.' : 'The change is cancelled.'
    }
  })
)

/**
 * Shows the running change and the history.
 * @type {(topology: Topology, nowMs: number) => void}
 */
export function showChange({ change, history, members }, nowMs) {
  showHistory(history)
  byId('change').hidden = change === null
  if (change === null) return
  const { phase, partitions, etaSeconds, waitingFor } = change
  const { done, total } = partitions
  const seconds = Math.max(1, (nowMs - Date.parse(change.started)) / 1000)
  // Partitions are filled in large batches, so the time is the finer measure.
  const byTime = phase === 'filling' && etaSeconds !== null ? seconds / (seconds + etaSeconds) : 0
  const steps = Object.entries(phases).map(([name, [label = '']]) =>
    element('li', name === phase ? { 'aria-current': 'step' } : {}, label)
  )
  const details = list(
    `${count(done)} of ${plural(total, 'partition')}`,
    `${plural(change.rowsMoved, 'row')} moved (${size(change.bytesMoved)})`,
    `running for ${duration(seconds)}`
  )
  const left =
    etaSeconds === null ? 'Time left unknown' : `About ${duration(Math.max(1, etaSeconds))} left`
  const waits = waitingFor
    .toSorted((a, b) => (a.node < b.node ? -1 : 1))
    .map(({ node, partitions, reason }) =>
      element(
        'li',
        members.some(({ id, up }) => id === node && !up) ? { class: 'notice' } : {},
        'Waits for ',
        bold(node),
        partitions > 0 ? ` (${plural(partitions, 'partition')})` : null,
        ', which ',
        ...withCode(reason)
      )
    )
  byId('cancel-change').hidden =
    change.phase === 'handover' || change.changes[0]?.action === 'cancel'
  show('change-title', `Changing the members: ${describeSteps(change.changes)}`)
  show('change-phase', element('ol', {}, ...steps), note(phases[phase][1] ?? ''))
  show(
    'change-progress',
    progressBar(Math.max(done, byTime * total), total, 'Progress of this phase'),
    paragraph(bold(left), ` · ${details}`)
  )
  show('change-waits', ...waits)
}

/** @param {Topology['history']} history */
function showHistory(history) {
  if (history.length === 0) return show('history', note('The members have not changed yet.'))
  const rows = history
    .toReversed()
    .map(({ layout, changes, started, finished, outcome, bytesMoved }) => [
      String(layout),
      describeSteps(changes),
      mark(tones[outcome], outcome),
      outcome === 'running' ? '–' : size(bytesMoved),
      new Date(started).toLocaleString(undefined, { dateStyle: 'medium', timeStyle: 'short' }),
      finished === null
        ? '–'
        : duration(Math.max(0, Date.parse(finished) - Date.parse(started)) / 1000)
    ])
  show('history', table(['Layout', 'Change', 'Outcome', 'Moved', 'Started', 'Took'], rows))
}
