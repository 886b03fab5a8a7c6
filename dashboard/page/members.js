/** @import { StateEvent } from '../event-schemas.ts' */

import { nodeColour } from './colours.js'
import { element, mark, show, swatch, table } from './elements.js'
import { duration } from './format.js'

/** @typedef {StateEvent['members'][number]} Member */

/** @param {Member} node */
export const isMember = ({ waiting, state }) => !waiting && state !== 'left' && state !== 'removed'

/** @param {StateEvent} state */
export function showMembers({ members, node }) {
  const observers = members.filter(isMember)
  const head = [
    'Node',
    'State',
    ...observers.map(({ id }) => `seen by ${id}`),
    'Zone',
    'Uptime',
    'Hints',
    'Version'
  ]
  const rows = members.map((member) => {
    const { id, http, view, zone, region } = member
    const name =
      id === node.id
        ? element('span', {}, id, element('small', {}, ' this node'))
        : element('a', { href: `${location.protocol}//${http}/` }, id)
    return [
      element('span', { class: 'node-name' }, swatch(nodeColour(id)), name),
      memberState(member),
      ...observers.map((observer) => seenBy(observer, member)),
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
function memberState({ up, state, waiting, view }) {
  if (waiting) return mark('idle', up ? 'waits to join' : 'waits to join, down')
  if (!up) return mark('bad', state === 'normal' ? 'down' : `down, ${state}`)
  const word = view?.state ?? 'no answer'
  const text = state === 'normal' ? word : `${word}, ${state}`
  return mark(word === 'ready' ? 'good' : 'warn', text)
}

/** @type {(observer: Member, member: Member) => Element} */
function seenBy(observer, { id, waiting }) {
  if (id === observer.id) return element('span', { class: 'quiet' }, 'itself')
  if (observer.view === null) return mark('idle', 'no answer')
  if (observer.view.up.includes(id)) return mark('good', 'up')
  if (!observer.view.down.includes(id)) return mark('idle', 'unknown')
  return mark(waiting ? 'idle' : 'bad', 'down')
}
