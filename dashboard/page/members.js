/** @import { StateEvent } from '../event-schemas.ts' */

import { element, mark, nodeColour, show, swatch, table } from './elements.js'
import { duration } from './format.js'

/** @typedef {StateEvent['members'][number]} Member */

/** @type {(state: StateEvent, ringNodes: string[]) => void} */
export function showMembers({ members, node }, ringNodes) {
  const observers = members.map(({ id }) => `seen by ${id}`)
  const head = ['Node', 'State', ...observers, 'Zone', 'Uptime', 'Hints', 'Version']
  const rows = members.map((member) => {
    const { id, http, view, zone, region } = member
    const name =
      id === node.id
        ? element('span', {}, id, element('small', {}, ' this node'))
        : element('a', { href: `http://${http}/` }, id)
    return [
      element('span', { class: 'node-name' }, swatch(nodeColour(ringNodes.indexOf(id))), name),
      memberState(member),
      ...members.map((observer) => seenBy(observer, id)),
      [region, zone].filter(Boolean).join(' / ') || '–',
      ...(view ? [duration(view.uptimeSeconds), String(view.hints), view.release] : ['–', '–', '–'])
    ]
  })
  show('members', table(head, rows))
  const notes = members.map(
    ({ id, view }) => view?.repairPauseReason && `${id}: ${view.repairPauseReason}`
  )
  const paused = notes.filter(Boolean).join('; ')
  show('members-note', paused && `No background repair on ${paused}.`)
}

/** @param {Member} member */
function memberState({ up, state, view }) {
  if (!up) return mark('bad', 'down')
  const word = view?.state ?? 'no answer'
  const text = state === 'normal' ? word : `${word}, ${state}`
  return mark(text === 'ready' ? 'good' : 'warn', text)
}

/** @type {(observer: Member, id: string) => Element} */
function seenBy(observer, id) {
  if (id === observer.id) return element('span', { class: 'quiet' }, 'itself')
  if (observer.view === null) return mark('idle', 'no answer')
  if (observer.view.up.includes(id)) return mark('good', 'up')
  return observer.view.down.includes(id) ? mark('bad', 'down') : mark('warn', 'unknown')
}
