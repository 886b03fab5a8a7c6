import { relative, resolve } from 'node:path'
import type { EventData } from 'node:test'
import type { TestEvent } from 'node:test/reporters'
import { inspect } from 'node:util'
import type { TestProcesses } from './test-processes.ts'

/**
 * Adds `entryFile`, which the types of Node.js lack: the file that sent the event. Absent in events about a whole file.
 */
type Complete = EventData.TestComplete & { readonly entryFile?: string }

interface Failure {
  readonly failureType?: string
  readonly cause?: unknown
  /** Only the failure of a whole process has it. Failed tests make it 1, and a signal makes it null. */
  readonly exitCode?: number | null
}

interface ReportOptions {
  /** Whether a skipped test or suite counts as a failure. */
  readonly forbidsSkips?: boolean
  /** What to print instead of the path of a file. */
  readonly titles?: ReadonlyMap<string, string>
}

/** Formats a test run: a line per finished process, each failure immediately and again at the end, then the totals. */
export class ProgressReport {
  readonly #files: number
  readonly #processes: TestProcesses
  readonly #forbidsSkips: boolean
  readonly #titles: ReadonlyMap<string, string>
  readonly #passed = new Map<string, number>()
  readonly #failed: string[] = []
  readonly #crashed = new Set<string>()
  readonly #failedFiles = new Set<string>()
  readonly #diagnostics: { entryFile: string; line: string }[] = []
  #ended = 0
  #isSuccess = false

  constructor(
    files: number,
    processes: TestProcesses,
    { forbidsSkips = false, titles = new Map() }: ReportOptions = {}
  ) {
    this.#files = files
    this.#processes = processes
    this.#forbidsSkips = forbidsSkips
    this.#titles = titles
  }

  /**
   * Whether all tests passed and at least one ran. The runner accepts an empty run, which would hide a moved folder.
   */
  get isSuccess(): boolean {
    return this.#isSuccess && this.#failed.length === 0
  }

  /** Returns the text to print. */
  add({ type, data }: TestEvent): string {
    switch (type) {
      case 'test:stdout':
        return data.message
      case 'test:stderr':
        return this.#crashed.has(data.file) ? '' : data.message
      case 'test:complete':
        return this.#complete(data)
      case 'test:plan':
        // The event without a file covers the whole run and precedes the totals.
        return data.file === undefined && this.#failed.length > 0 ? this.#listFailures() : ''
      case 'test:diagnostic':
        return this.#diagnostic(data)
      case 'test:summary': {
        const { tests, skipped, todo } = data.counts
        const hasRun = tests > skipped + todo
        if (data.file === undefined) this.#isSuccess = data.success && hasRun
        return data.file === undefined && !hasRun ? 'No test ran, so nothing was checked.\n' : ''
      }
      default:
        return ''
    }
  }

  /** Holds back the diagnostics of tests, which are mostly raw counts, unless the run has only one process. */
  #diagnostic({ message, entryFile }: { message: string; entryFile?: string }): string {
    const line = `ℹ ${message}\n`
    if (entryFile === undefined || this.#files === 1) return line
    this.#diagnostics.push({ entryFile, line })
    return ''
  }

  #listFailures(): string {
    const diagnostics = this.#diagnostics
      .filter(({ entryFile }) => this.#failedFiles.has(entryFile))
      .map(({ line }) => line)
    return `${diagnostics.join('')}\nfailed tests:\n${this.#failed.join('')}\n`
  }

  #complete(test: Complete): string {
    const { name, entryFile, details } = test
    if (this.#forbidsSkips && test.skip) {
      const title = `✖ ${name} was skipped${test.skip === true ? '' : `: ${test.skip}`}\n`
      this.#failed.push(title)
      return title
    }
    const failure = details.passed || test.todo !== undefined ? '' : this.#failure(test)
    if (entryFile !== undefined) {
      const isPassed = details.passed && details.type !== 'suite' && test.skip === undefined
      this.#passed.set(entryFile, (this.#passed.get(entryFile) ?? 0) + Number(isPassed))
      return failure
    }
    if (!details.passed) this.#failedFiles.add(resolve(name))
    const place = `${String(++this.#ended).padStart(String(this.#files).length)}/${this.#files}`
    const seconds = (details.duration_ms / 1000).toFixed(1)
    const tests = this.#passed.get(resolve(name)) ?? 0
    const mark = details.passed ? '✔' : '✖'
    return `${failure}${mark} ${place} ${this.#titles.get(name) ?? name}: ${tests} passed, ${seconds} s\n`
  }

  /** Returns an empty string for a suite or file whose failed test has already been reported. */
  #failure({ name, file = '', line, column, details, entryFile }: Complete): string {
    const { error } = details
    const { failureType, cause, exitCode = 1 } = (error ?? {}) as Failure
    if (failureType === 'subtestsFailed' && exitCode === 1) return ''
    const title = `✖ ${this.#titles.get(name) ?? name} (${relative('.', file)}:${line}:${column})\n`
    this.#failed.push(title)
    let reason = inspect(cause instanceof Error ? cause : error)
    if (entryFile === undefined) {
      this.#crashed.add(name)
      reason = `${reason}\n${this.#processes.stderrOf(name)}`.trimEnd()
    }
    return `${title}${reason.replaceAll(/^/gm, '    ')}\n`
  }
}
