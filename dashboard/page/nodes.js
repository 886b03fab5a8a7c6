/**
 * @import { Snapshot } from '../event-schemas.ts'
 * @typedef {Snapshot['nodes'][number]} Node
 */

import { element, mark, show, table } from './elements.js'
import { byName, count, duration, list, size } from './format.js'

const rowsInView = 10

/** @param {Node} node */
export function nodeLink({ id, http }) {
  return element('a', { href: `${location.protocol}//${http.replace(/^https?:\/\//, '')}/` }, id)
}

/**
 * In a long list, the nodes that need a look come first.
 * @param {Snapshot} snapshot
 */
export function showNodes({ nodes, state }) {
  const hasZones = nodes.some(({ zone, region }) => zone + region !== '')
  /** @type {(value: number | null | undefined, format: (value: number) => string) => string} */
  const figure = (value, format) => (typeof value === 'number' ? format(value) : '–')
  const isUsual = (/** @type {Node} */ node) =>
    Number(node.state === 'ready' && node.membership === 'normal')
  const rows = nodes
    .toSorted((a, b) => (nodes.length > rowsInView ? isUsual(a) - isUsual(b) : 0) || byName(a, b))
    .map((node) => [
      node.id === state.node ? node.id : nodeLink(node),
      stateOf(node),
      ...(hasZones ? [[node.region, node.zone].filter(Boolean).join(' / ') || '–'] : []),
      figure(node.keys, count),
      figure(node.dataBytes, size),
      figure(node.storage?.deadBytes, size),
      diskOf(node),
      figure(node.memoryBytes, size),
      figure(node.cpu, (cores) => `${Math.round(cores * 100)} %`),
      figure(node.requestsPerSecond, count),
      figure(node.hints?.count, count),
      figure(node.uptimeSeconds, duration),
      node.version ?? '–'
    ])
  const figures = [
    'Keys',
    'On disk',
    'Dead',
    'Free disk',
    'Memory',
    'CPU',
    'Requests/s',
    'Hints kept',
    'Uptime'
  ]
  show(
    'nodes',
    table(['Node', 'State', ...(hasZones ? ['Zone'] : []), ...figures, 'Version'], rows)
  )
}

/** @param {Node} node */
function stateOf({ state, waiting, membership, downAsSeenBy }) {
  if (waiting) return mark('idle', list('waits to join', state === 'down' && 'down'))
  const text = list(state, membership !== 'normal' && membership)
  if (state === 'down') return mark('bad', text)
  if (downAsSeenBy.length > 0) return mark('warn', `${text}, cut off from ${downAsSeenBy.length}`)
  return mark(state === 'ready' ? 'good' : 'warn', text)
}

/** @param {Node} node */
function diskOf({ diskFreeBytes, diskBytes }) {
  if (diskFreeBytes === null || diskBytes === null) return '–'
  const share = element('small', {}, ` ${Math.round((diskFreeBytes / diskBytes) * 100)} %`)
  return element('span', {}, size(diskFreeBytes), share)
}
