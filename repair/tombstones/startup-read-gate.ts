import { mark } from '../../core/coverage-marks.ts'
import type { Timers } from '../../core/ports.ts'
import type { WatermarksOptions } from './watermarks-options.ts'

interface StartupReadGateOptions extends Pick<WatermarksOptions, 'selfId' | 'replicasOf'> {
  /** Whether the peer is up or has not been tried yet. */
  readonly isReachable: (id: string) => boolean
  readonly timers: Timers
}

const waitMs = 1000

/**
 * Delays reads after startup until the reachable replicas have sent their watermarks. Only they can reveal that this
 * node's data directory is an old copy.
 */
export class StartupReadGate {
  readonly #options: StartupReadGateOptions
  readonly #heard = new Set<string>()
  readonly #waiting = new Set<() => void>()

  constructor(options: StartupReadGateOptions) {
    this.#options = options
  }

  heard(peer: string): void {
    if (this.#heard.has(peer)) return
    this.#heard.add(peer)
    for (const check of [...this.#waiting]) check()
  }

  hasHeard(peer: string): boolean {
    return this.#heard.has(peer)
  }

  /** Whether a reachable replica has yet to be heard. The `asking` peer counts as reachable. */
  isClosed(partition: number, asking: string | null = null): boolean {
    const { selfId, replicasOf, isReachable } = this.#options
    for (const id of replicasOf(partition)) {
      if (id === selfId || this.#heard.has(id)) continue
      if (id === asking || isReachable(id)) return true
    }
    return false
  }

  /** Resolves when the gate opens, or after a second. Null if it is open already. */
  opened(partition: number, asking: string | null = null): Promise<void> | null {
    if (!this.isClosed(partition, asking)) return null
    mark('a read waits for the watermarks of the peers')
    const { timers } = this.#options
    return new Promise((resolve) => {
      const end = () => {
        timers.clear(timer)
        this.#waiting.delete(check)
        resolve()
      }
      const check = () => {
        if (!this.isClosed(partition, asking)) end()
      }
      const timer = timers.set(end, waitMs)
      this.#waiting.add(check)
    })
  }
}
