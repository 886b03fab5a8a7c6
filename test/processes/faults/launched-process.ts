import { chmodSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { ServerProcess, type ServerSettings } from '../harness/server-process.ts'

const freezeMsMax = 10_000
const lethal: readonly NodeJS.Signals[] = ['SIGKILL', 'SIGTERM']

/**
 * A server process with an optional launcher, such as `ip netns exec`. The launcher must `exec` the server, so that
 * signals reach it. Records unexpected exits.
 */
export class LaunchedProcess extends ServerProcess {
  /** Whether the current fault allows the process to exit. */
  mayEnd = false
  /** Descriptions of the exits, each with the log's tail. */
  readonly unexpectedEndings: string[] = []
  readonly #launcher: string | null
  #wasTold = false

  /** `command` is the shell prefix before the path of Node.js, or null. */
  constructor(settings: ServerSettings, command: string | null) {
    super(settings)
    this.#launcher = command === null ? null : writeLauncher(`${settings.data}.launch`, command)
  }

  override spawn(set: readonly string[] = []): void {
    this.#wasTold = false
    this.#launch(set)
    void this.ended.then((ending) => {
      if (this.#wasTold || this.mayEnd) return
      this.unexpectedEndings.push(`${this.id} ended by itself (${ending})\n${this.lastLines()}`)
    })
  }

  override signal(signal: NodeJS.Signals): void {
    if (lethal.includes(signal)) this.#wasTold = true
    super.signal(signal)
  }

  /** Pauses the process at a moment when none of its threads is in a system call. */
  async freeze(): Promise<void> {
    this.signal('SIGSTOP')
    const deadline = performance.now() + freezeMsMax
    while (!this.#isStopped()) {
      if (performance.now() > deadline) throw new Error(`${this.id} does not stop`)
      await sleep(1)
    }
  }

  // The state follows the thread's name, which is in brackets and may contain any character.
  #isStopped(): boolean {
    const threads = `/proc/${this.pid}/task`
    return readdirSync(threads).every((thread) =>
      /\) T [^)]*$/.test(readFileSync(`${threads}/${thread}/stat`, 'utf8'))
    )
  }

  #launch(set: readonly string[]): void {
    if (this.#launcher === null) {
      super.spawn(set)
      return
    }
    // The server is spawned synchronously with this process's Node.js path.
    const { execPath } = process
    process.execPath = this.#launcher
    try {
      super.spawn(set)
    } finally {
      process.execPath = execPath
    }
  }
}

function writeLauncher(path: string, command: string): string {
  writeFileSync(path, `#!/bin/sh\nexec ${command} '${process.execPath}' "$@"\n`)
  chmodSync(path, 0o755)
  return path
}
