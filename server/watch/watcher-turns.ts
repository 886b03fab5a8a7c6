import type { Timers } from '../../core/ports.ts'
import { SharedWork } from './shared-work.ts'

const turnsPerTick = 32

/** Limits the work that watchers do in one tick of the event loop, so that other requests are served in between. */
export class WatcherTurns {
  readonly #timers: Timers
  readonly #turns = new SharedWork(turnsPerTick)

  constructor(timers: Timers) {
    this.#timers = timers
  }

  /** Resolves when a watcher may do one read or send one event. Callers that wait under the same name share one turn. */
  take(name: unknown = Symbol()): Promise<void> {
    const endOfTick = () => new Promise<void>((resolve) => this.#timers.atEndOfTick(resolve))
    return this.#turns.run(name, endOfTick)
  }
}
