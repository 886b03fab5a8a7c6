/**
 * @import { RingEvent, PartitionsEvent, StateEvent, Topology } from '../event-schemas.ts'
 * @typedef {{ readonly state: StateEvent, readonly ring: RingEvent, readonly partitions: PartitionsEvent['partitions'], readonly topology: Topology | null }} Snapshot
 */

import { byId } from './elements.js'
import { readEvents } from './event-stream.js'

const silentMs = 5000
const retryMs = 1500

/**
 * Follows the node's events and shows whether the page is live. Reopens a lost or silent
 * connection, after which the node sends all events again.
 * @param {{ onSnapshot: (snapshot: Snapshot) => void, onLost: () => void }} listener
 */
export function follow({ onSnapshot, onLost }) {
  let stream = new AbortController()
  /** @type {RingEvent | null} */
  let ring = null
  /** @type {PartitionsEvent['partitions']} */
  let partitions = []
  /** @type {Topology | null} */
  let topology = null
  let heardMs = performance.now()
  let isLost = false

  /** @type {(name: string, data: string) => void} */
  const onEvent = (name, data) => {
    if (name === 'ring') ring = JSON.parse(data)
    if (name === 'partitions') partitions = JSON.parse(data).partitions
    if (name === 'topology') topology = JSON.parse(data)
    if (name !== 'state') return
    heardMs = performance.now()
    isLost = false
    if (ring === null) return
    showStatus('live', 'Live')
    onSnapshot({ state: JSON.parse(data), ring, partitions, topology })
  }

  const open = () => {
    stream.abort()
    const own = new AbortController()
    stream = own
    heardMs = performance.now()
    void readEvents('/admin/events', own.signal, onEvent).finally(() => {
      if (!own.signal.aborted) lost()
      own.abort()
    })
  }

  const lost = () => {
    if (!isLost) onLost()
    isLost = true
    showStatus('lost', 'Connection lost. Showing old data while reconnecting…')
  }

  open()
  setInterval(() => {
    // A browser is slow to notice a dead network.
    if (stream.signal.aborted || performance.now() - heardMs > silentMs) {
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
