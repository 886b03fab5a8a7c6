import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'

/** Runs `npm run bench` as a process. */
export async function runBench(...args: string[]) {
  const child = spawn(process.execPath, [join(import.meta.dirname, 'run.ts'), ...args])
  const [stdout, stderr] = await Promise.all([
    text(child.stdout),
    text(child.stderr),
    once(child, 'exit')
  ])
  return { stdout, stderr, code: child.exitCode }
}
