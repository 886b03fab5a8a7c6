import type { LifeReport } from '../life.ts'

/** A run ends after a number of lives, or after some time. */
export type RunLimit = { readonly lives: number } | { readonly ms: number }

const lineEveryMs = 30_000
const redrawEveryMs = 100

/** Counts the lives of a run and shows the totals. On a terminal it redraws one line. */
export class RunnerProgress {
  lives = 0
  readonly #limit: RunLimit
  readonly #stream: NodeJS.WriteStream
  readonly #startedMs = performance.now()
  #shownMs = this.#startedMs
  #failed = 0
  #operations = 0
  #faults = 0

  constructor(limit: RunLimit, stream: NodeJS.WriteStream) {
    this.#limit = limit
    this.#stream = stream
  }

  /** Whether no further life should start. */
  isOver(livesStarted: number): boolean {
    if ('lives' in this.#limit) return livesStarted >= this.#limit.lives
    return performance.now() - this.#startedMs >= this.#limit.ms
  }

  add(report: LifeReport): void {
    this.lives++
    this.#operations += report.operations
    this.#faults += report.faults
    if (report.violations.length > 0) this.#failed++
    const { isTTY } = this.#stream
    if (performance.now() - this.#shownMs < (isTTY ? redrawEveryMs : lineEveryMs)) return
    this.#shownMs = performance.now()
    this.clear()
    this.#stream.write(isTTY ? this.summary() : `${this.summary()}\n`)
  }

  /** Erases the line before other output. */
  clear(): void {
    if (this.#stream.isTTY) this.#stream.write('\r\u001b[K')
  }

  summary(): string {
    const seconds = Math.round((performance.now() - this.#startedMs) / 1000)
    const { user, system } = process.cpuUsage()
    const rate = Math.round((this.#operations * 1e6) / (user + system))
    return `${this.lives} simulation runs in ${seconds} s, ${this.#failed} failed; ${this.#faults} faults, ${this.#operations} operations, ${rate} per CPU second`
  }
}
