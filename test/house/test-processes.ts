import type { ChildProcess } from 'node:child_process'
import { subscribe } from 'node:diagnostics_channel'
import { resolve } from 'node:path'

/** Watches the processes that `run` of `node:test` starts from now on. */
export class TestProcesses {
  readonly #stderr = new Map<string, string>()

  constructor() {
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
    child.stderr?.on('data', (chunk) => this.#stderr.set(file, this.stderrOf(file) + chunk))
  }
}
