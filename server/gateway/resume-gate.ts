import { pause } from '../../core/waiting.ts'
import type { Node } from '../node/node.ts'
import { spread } from '../peers/spread-records.ts'

/** A node that reaches no majority for this long after a pause is cut off, and serves what it has. */
const waitMsMax = 2000
/** The links may have closed during the pause, and a fetch fails at once until they are back. */
const retryMs = 20

/**
 * Delays requests after a process pause, until the node has fetched the gossiped table from a majority of the members.
 * Otherwise it would serve the keys of a bucket that was dropped during the pause, confirm writes to it with `w=1`, and
 * accept an access token that was revoked.
 */
export class ResumeGate {
  readonly #node: Node
  /** The monotonic time at which the latest successful fetch began. */
  #fetchedMs = -Infinity
  #opened: Promise<void> | null = null

  constructor(node: Node) {
    this.#node = node
  }

  /** Resolves when requests may run, and never rejects. Null if they may run now. `nowMs` is monotonic. */
  opened(nowMs: number): Promise<void> | null {
    if (!this.#node.peers.wasPausedSince(Math.max(this.#fetchedMs, nowMs - waitMsMax))) return null
    this.#opened ??= this.#fetch(nowMs + waitMsMax).then(() => {
      this.#opened = null
    })
    return this.#opened
  }

  async #fetch(deadlineMs: number): Promise<void> {
    const { clock, timers } = this.#node
    for (let nowMs = clock.monotonic(); nowMs < deadlineMs; nowMs = clock.monotonic()) {
      const timeoutMs = deadlineMs - nowMs
      if ((await spread(this.#node, [], { until: 'majority', timeoutMs })).isEnough) {
        this.#fetchedMs = nowMs
        return
      }
      await pause(timers, retryMs)
    }
  }
}
