import type { ChildProcess } from 'node:child_process'
import { subscribe } from 'node:diagnostics_channel'
import { resolve } from 'node:path'

/** The largest process of the fast tests takes about 600 MiB, and some tests also start nodes. */
const bytesPerProcess = 1024 ** 3

interface Machine {
  readonly cores: number
  readonly totalBytes: number
  /** The memory limit of the container. Without one, it is 0 or larger than the machine's memory. */
  readonly constrainedBytes: number
}

/** How many test processes run at once. There is one more than cores, because some tests wait for a disk or a timer. */
export function concurrencyFor({ cores, totalBytes, constrainedBytes }: Machine): number {
  const bytes = Math.min(totalBytes, constrainedBytes || totalBytes)
  return Math.max(1, Math.min(cores + 1, Math.floor(bytes / bytesPerProcess)))
}

/**
 * Watches the processes that `run` of `node:test` starts from now on, and kills one that hangs. The timeout of a test
 * cannot end an endless loop, or a process that an open handle keeps alive.
 */
export class TestProcesses {
  readonly #stderr = new Map<string, string>()
  readonly #hangMs: number

  /** A process hangs if it reports nothing for `hangMs`. */
  constructor(hangMs: number) {
    this.#hangMs = hangMs
    subscribe('child_process', (message) => {
      const { process: child } = message as { process: ChildProcess }
      child.once('spawn', () => this.#watch(child, resolve(child.spawnargs.at(-1) ?? '')))
    })
  }

  /** What the process of a file has written to stderr. `run` holds that back until all earlier processes have ended. */
  stderrOf(file: string): string {
    return this.#stderr.get(resolve(file)) ?? ''
  }

  #watch(child: ChildProcess, file: string): void {
    const append = (text: string) => this.#stderr.set(file, this.stderrOf(file) + text)
    const timer = setTimeout(() => {
      append(
        `The runner killed this process, which reported nothing for ${this.#hangMs / 1000} s.\n`
      )
      child.kill('SIGKILL')
      // A process that it has started may keep the pipes open.
      child.stdout?.destroy()
      child.stderr?.destroy()
    }, this.#hangMs)
    // A process reports the start and the end of each test on stdout.
    child.stdout?.on('data', () => timer.refresh())
    child.stderr?.on('data', append)
    child.once('close', () => clearTimeout(timer))
  }
}
