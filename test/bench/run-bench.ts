import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { text } from 'node:stream/consumers'
import { program } from '../house/program.ts'

/** Runs `anneal bench` as a process. */
export async function runBench(...args: string[]) {
  const child = spawn(process.execPath, [program, 'bench', ...args])
  const [stdout, stderr] = await Promise.all([
    text(child.stdout),
    text(child.stderr),
    once(child, 'exit')
  ])
  return { stdout, stderr, code: child.exitCode }
}
