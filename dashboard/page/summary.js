/** @import { Snapshot } from '../event-schemas.ts' */

import { byId, element, mark, note, paragraph, show, withCode } from './elements.js'
import { age, plural, sentence } from './format.js'
import { nodeLink } from './nodes.js'

/** @type {Record<Snapshot['summary']['health']['state'], Parameters<typeof mark>>} */
const healthMarks = {
  healthy: ['good', 'Healthy'],
  recovering: ['busy', 'Recovering'],
  degraded: ['warn', 'Degraded'],
  unavailable: ['bad', 'Unavailable']
}

/** @type {Record<Snapshot['summary']['findings'][number]['severity'], Parameters<typeof mark>>} */
const severityMarks = {
  problem: ['bad', 'Problem'],
  warning: ['warn', 'Warning'],
  info: ['idle', 'Note']
}

const othersShown = 3

/**
 * Answers an operator's first questions. The node has worded them, as for `anneal status`.
 * @param {Snapshot} snapshot
 */
export function showSummary({ summary, nodes, state }) {
  const { health, replicas, findings, entropy } = summary
  const [tone, word] = healthMarks[health.state]
  const members = nodes.filter(({ waiting, membership }) => !waiting && membership !== 'left')
  const running = members.filter((node) => node.state !== 'down')
  document.title = `${word} · ${state.cluster} · Anneal`
  show('cluster', state.cluster)
  show('subtitle', `Connected to ${state.node}`)
  byId('health').className = `card ${tone}`
  show('health-state', mark(tone, word))
  show('health-summary', sentence(health.summary))
  show(
    'health-facts',
    `${running.length} of ${plural(members.length, 'node')} up`,
    replicas.keys === null ? null : ` · ${plural(replicas.keys, 'key')}`,
    state.refreshSeconds > 2 ? ` · updated every ${state.refreshSeconds} s` : null
  )
  show(
    'equal',
    element('p', { class: 'answer' }, sentence(replicas.summary)),
    ...entropy.map((each) => note(sentence(each.summary))),
    replicas.verifiedAt === null
      ? null
      : note(`Last verified ${age(replicas.verifiedAt, state.at)} ago.`)
  )
  const isPaused = nodes.some(({ id, repair }) => id === state.node && repair?.isPaused)
  show('open-pause', isPaused ? 'Resume…' : 'Pause…')
  const nothing = element('li', { class: 'answer' }, 'Nothing.')
  show('findings', findings.length === 0 ? nothing : null, ...findings.map(findingItem))
  show('lost-at', new Date(state.at).toLocaleTimeString())
  const others = running.filter(({ id }) => id !== state.node).slice(0, othersShown)
  show(
    'lost-others',
    others.length > 0 ? 'Other nodes:' : null,
    ...others.flatMap((node) => [' ', nodeLink(node)])
  )
}

/** @param {Snapshot['summary']['findings'][number]} finding */
function findingItem({ severity, text, advice }) {
  return element(
    'li',
    { class: severity },
    paragraph(mark(...severityMarks[severity]), ' ', ...withCode(sentence(text))),
    advice === ''
      ? null
      : element(
          'p',
          { class: 'quiet' },
          ...withCode(`${advice.charAt(0).toUpperCase()}${advice.slice(1)}.`)
        )
  )
}
