import { appendFileSync, existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'

/** A measurement. A figure of a node is named like `n1.heap`, and is absent while the node does not answer. */
export interface SoakSample {
  /** Since the load began. */
  readonly seconds: number
  /** Whether a fault was in progress since the previous sample. */
  readonly isDisturbed: boolean
  readonly figures: Readonly<Record<string, number>>
}

/** A `problem` fails the run. `verified` says that the final checks have all run. */
export interface SoakEvent {
  readonly seconds: number
  readonly kind: 'note' | 'fault' | 'problem' | 'verified'
  readonly text: string
}

/** Appends the samples and events of a run to files at once, so that they survive the process. */
export class SoakJournal {
  readonly #folder: string
  #startMs = performance.now()

  constructor(folder: string) {
    this.#folder = folder
  }

  get seconds(): number {
    return Math.round((performance.now() - this.#startMs) / 1000)
  }

  startClock(): void {
    this.#startMs = performance.now()
  }

  sample(sample: SoakSample): void {
    this.#append('samples', sample)
  }

  event(kind: SoakEvent['kind'], text: string): void {
    console.log(`${String(this.seconds).padStart(5)} s  ${kind}: ${text}`)
    this.#append('events', { seconds: this.seconds, kind, text })
  }

  #append(name: string, entry: SoakSample | SoakEvent): void {
    try {
      appendFileSync(join(this.#folder, `${name}.jsonl`), `${JSON.stringify(entry)}\n`)
    } catch (error) {
      console.error(`an entry of ${name}.jsonl is lost: ${error}`)
    }
  }
}

/** Reads what a run has saved, without lines that a crash has cut short. */
export function readSoakJournal(folder: string): { samples: SoakSample[]; events: SoakEvent[] } {
  const read = (name: string) => {
    const file = join(folder, `${name}.jsonl`)
    return (existsSync(file) ? readFileSync(file, 'utf8') : '').split('\n').flatMap((line) => {
      try {
        return [JSON.parse(line)]
      } catch {
        return []
      }
    })
  }
  return { samples: read('samples'), events: read('events') }
}

/** Sleeps, and resolves early if the signal aborts. */
export async function rest(ms: number, signal: AbortSignal): Promise<void> {
  await sleep(Math.max(0, ms), null, { signal }).catch(() => {})
}

/** Repeats `attempt` until it resolves. Rejects with the last error after `seconds`. */
export async function persist<T>(
  seconds: number,
  attempt: () => Promise<T>,
  pauseMs = 1000
): Promise<T> {
  const deadline = performance.now() + seconds * 1000
  for (;;) {
    try {
      return await attempt()
    } catch (error) {
      if (performance.now() > deadline) throw error
      await sleep(pauseMs)
    }
  }
}
