/** @import { StateEvent } from '../event-schemas.ts' */

import { element, mark, show } from './elements.js'
import { count, duration, millis, plural } from './format.js'
import { isMember } from './members.js'

/** @param {StateEvent} state */
export function showSummary(state) {
  const { node, cluster, alarms, repair } = state
  const hasProblem = alarms.some(({ severity }) => severity === 'problem')
  const uptime = duration(node.uptimeSeconds)
  document.title = `${hasProblem ? '● ' : ''}${node.id} · Anneal`
  show('node', node.id)
  show('subtitle', `of ${cluster.name} · Anneal ${node.version} · ${node.state} · up ${uptime}`)
  show('open-pause', repair.isPaused ? 'Resume…' : 'Pause…')
  const items = alarms.map(({ severity, text }) => {
    const label = severity === 'problem' ? mark('bad', 'Problem') : mark('warn', 'Notice')
    return element('li', { class: severity }, label, ` ${text}`)
  })
  const healthy = element('li', {}, mark('good', 'Healthy'), ` as ${node.id} sees it`)
  show('alarms', ...(items.length > 0 ? items : [healthy]))
  show('tiles', ...tiles(state))
}

/** @param {StateEvent} state */
function tiles({ members, repair, hints, requests: { perSecond, p99Ms } }) {
  const hinted = hints.reduce((sum, hint) => sum + hint.count, 0)
  const rate = Object.values(perSecond).reduce((sum, value) => sum + value, 0)
  return [
    membersTile(members),
    verifiedTile(repair),
    divergenceTile(repair, hints.length),
    tile('Hints waiting', count(hinted), hinted === 0 ? 'good' : 'warn'),
    tile('Requests per second', count(rate), 'idle', p99Ms === null ? '' : `p99 ${millis(p99Ms)}`)
  ]
}

/** @param {StateEvent['members']} nodes */
function membersTile(nodes) {
  const members = nodes.filter(isMember)
  const up = members.filter((member) => member.up).length
  const waiting = nodes.filter((node) => node.waiting).length
  const link = element('a', { href: '#staging' }, `${plural(waiting, 'node')} waiting to join`)
  const tone = up === members.length ? 'good' : 'bad'
  return tile('Members up', `${up} of ${members.length}`, tone, waiting > 0 ? link : '')
}

/** @param {StateEvent['repair']} repair */
function verifiedTile({ oldestEqualSeconds: age, neverEqual }) {
  const label = 'Last verified'
  if (age !== null) return tile(label, `${duration(age)} ago`, 'good')
  if (neverEqual === 0) return tile(label, '–', 'idle', 'no shared partitions')
  return tile(label, 'not yet', 'warn', `${plural(neverEqual, 'pair')} to verify`)
}

/** @type {(repair: StateEvent['repair'], hintTargets: number) => Element} */
function divergenceTile({ pairs, sessions }, hintTargets) {
  const label = 'Replicas that differ'
  const keys = sessions.reduce((sum, session) => sum + session.differences, 0)
  if (pairs['differs']) return tile(label, plural(pairs['differs'], 'pair'), 'warn')
  if (keys > 0) return tile(label, plural(keys, 'key'), 'warn', 'found by running sessions')
  if (hintTargets > 0) return tile(label, plural(hintTargets, 'node'), 'warn', 'with hints waiting')
  return tile(label, 'none known', 'good')
}

/** @type {(label: string, value: string, tone: string, detail?: Element | string) => Element} */
function tile(label, value, tone, detail = '') {
  return element(
    'div',
    { class: `tile ${tone}` },
    element('small', {}, label),
    element('p', { class: 'tile-value' }, value),
    element('small', {}, detail)
  )
}
