/**
 * @import { RingEvent, PartitionsEvent, StateEvent, Topology } from '../event-schemas.ts'
 * @typedef {{ readonly state: StateEvent, readonly ring: RingEvent, readonly partitions: PartitionsEvent['partitions'], readonly topology: Topology | null }} Snapshot
 */

import { byId } from './elements.js'

const silentMs = 5000
const retryMs = 1500

/**
 * Follows the node's events and shows whether the page is live. Reopens a lost or silent
 * connection, after which the node sends all events again.
 * @param {{ onSnapshot: (snapshot: Snapshot) => void, onLost: () => void }} listener
 */
export function follow({ onSnapshot, onLost }) {
  /** @type {EventSource | null} */
  let source = null
  /** @type {RingEvent | null} */
  let ring = null
  /** @type {PartitionsEvent['partitions']} */
  let partitions = []
  /** @type {Topology | null} */
  let topology = null
  let heardMs = performance.now()
  let isLost = false

  const open = () => {
    source?.close()
    heardMs = performance.now()
    source = new EventSource('/admin/events')
    source.addEventListener('ring', ({ data }) => {
      ring = JSON.parse(data)
    })
    source.addEventListener('partitions', ({ data }) => {
      partitions = JSON.parse(data).partitions
    })
    source.addEventListener('topology', ({ data }) => {
      topology = JSON.parse(data)
    })
    source.addEventListener('state', ({ data }) => {
      heardMs = performance.now()
      isLost = false
      if (ring === null) return
      showStatus('live', 'Live')
      onSnapshot({ state: JSON.parse(data), ring, partitions, topology })
    })
    source.addEventListener('error', lost)
  }

  const lost = () => {
    if (!isLost) onLost()
    isLost = true
    showStatus('lost', 'Connection lost. Showing old data while reconnecting…')
  }

  open()
  setInterval(() => {
    const silence = performance.now() - heardMs
    // EventSource never retries after an error response, and is slow to notice a dead network.
    if (silence > silentMs || (source?.readyState === EventSource.CLOSED && silence > retryMs)) {
      lost()
      open()
    }
  }, retryMs)
}

/**
 * @param {'live' | 'lost'} state
 * @param {string} text
 */
function showStatus(state, text) {
  const pill = byId('connection')
  if (pill.dataset['state'] === state) return
  pill.dataset['state'] = state
  byId('connection-text').textContent = text
  document.body.classList.toggle('stale', state !== 'live')
}
