import { pause } from '../../core/waiting.ts'
import type { NodeEnvironment } from '../api/environment.ts'
import type { AdmissionApi } from '../api/gateway-api.ts'

/** A node that reaches no majority for this long after a pause is cut off, and serves what it has. */
const waitMsMax = 2000
/** The links may have closed during the pause, and a fetch fails at once until they are back. */
const retryMs = 20

/**
 * Delays requests after a process pause, until the node has fetched the gossiped table from a majority of the members.
 * Otherwise it would serve the keys of a bucket that was dropped during the pause, confirm writes to it with `w=1`, and
 * accept an access token that was revoked.
 *
 * A leap of the machine's clocks looks like a pause, so the requests also wait until the peers have confirmed the time.
 * Otherwise they would not find the values that expire within the leap.
 */
export class ResumeGate {
  readonly #environment: NodeEnvironment
  readonly #admission: AdmissionApi
  /** The monotonic time at which the latest successful fetch began. */
  #fetchedMs = -Infinity
  #opened: Promise<void> | null = null

  constructor(environment: NodeEnvironment, admission: AdmissionApi) {
    this.#environment = environment
    this.#admission = admission
  }

  /** Resolves when requests may run, and never rejects. Null if they may run now. `nowMs` is monotonic. */
  opened(nowMs: number): Promise<void> | null {
    if (!this.#admission.wasPausedSince(Math.max(this.#fetchedMs, nowMs - waitMsMax))) return null
    this.#opened ??= this.#fetch(nowMs + waitMsMax).then(() => {
      this.#opened = null
    })
    return this.#opened
  }

  async #fetch(deadlineMs: number): Promise<void> {
    const { clock, timers } = this.#environment
    for (let nowMs = clock.monotonic(); nowMs < deadlineMs; nowMs = clock.monotonic()) {
      if ((await this.#admission.fetchRecords(deadlineMs - nowMs)) && this.#admission.knowsTime()) {
        this.#fetchedMs = nowMs
        return
      }
      await pause(timers, retryMs)
    }
  }
}
