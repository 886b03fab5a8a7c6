import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { python } from '../client/run-python.ts'
import type { Attempt } from './cells.ts'

/** A process that runs `test/client/python/edits.py`, and answers one request at a time. */
export class PythonEdits {
  readonly #process
  readonly #lines: AsyncIterator<string>

  constructor(url: string) {
    const script = join(import.meta.dirname, '../client/python/edits.py')
    this.#process = spawn(python, ['-B', script, url], { stdio: ['pipe', 'pipe', 'inherit'] })
    this.#lines = createInterface(this.#process.stdout)[Symbol.asyncIterator]()
  }

  /** Returns the attempt with this name, under the names of its methods. */
  attempt(name: string): Record<string, Attempt> {
    const methods = name.replaceAll(/\b(?=\w+\.)/g, 'py:')
    return { [methods]: ({ type, bucket, key }) => this.#ask([name, type, bucket, key]) }
  }

  methods(group: 'client' | 'handle'): Promise<string[]> {
    return this.#ask([group])
  }

  stop(): void {
    this.#process.stdin.end()
  }

  async #ask<Answer>(request: readonly string[]): Promise<Answer> {
    this.#process.stdin.write(`${JSON.stringify(request)}\n`)
    const { value, done } = await this.#lines.next()
    assert.ok(!done, `Python has failed at ${request}`)
    return JSON.parse(value)
  }
}
