import { endTick } from '../process/system-ports.ts'

/** What these send is on its way to the other nodes while those behind them are carried out. */
export const startedPerTick = 32

/** A value of 1 MiB takes as long as dozens of small ones, and is begun alone. */
const bytesPerTick = 256 * 1024

interface Batch {
  /** The share of a turn that its members take; from 1 on it is full. */
  share: number
  readonly begun: Promise<void>
  readonly begin: () => void
}

/**
 * Lets requests that came in one turn of the event loop be gone through in a row. Each is read from a socket of its own; after
 * that the program is still in the processor's caches from one to the next, and their frames and rows go out in fuller batches:
 * right after that, as everybody waits for them. Of many that came together, each turn takes some.
 */
class Gathering {
  readonly #batches: Batch[] = []

  /** Resolves when it is time, for the members of a batch one after the other. `bytes`: of the value that is written. */
  end(bytes = 0): Promise<void> {
    const share = Math.max(1 / startedPerTick, bytes / bytesPerTick)
    const last = this.#batches.at(-1)
    if (last !== undefined && last.share + share <= 1) {
      last.share += share
      return last.begun
    }
    const { promise, resolve } = Promise.withResolvers<void>()
    if (this.#batches.push({ share, begun: promise, begin: resolve }) === 1) this.#beginSoon()
    return promise
  }

  #beginSoon(): void {
    setImmediate(() => {
      this.#batches.shift()?.begin()
      if (this.#batches.length > 0) this.#beginSoon()
    })
    // Behind all that follows from the first one.
    setImmediate(endTick)
  }
}

/** Requests about data. A message to the replicas and a batch on the disk of each cost as much as dozens of writes in them. */
export const arrived = new Gathering()
