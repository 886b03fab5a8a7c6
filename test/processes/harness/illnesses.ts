/** Illnesses for any running process. `DelayingProxy` has one more, the slow link. */
import { spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import { assert } from '../../../core/assert.ts'

/** Ends an illness. It also succeeds if the process has exited. */
export type Cure = () => Promise<void>

const hourMs = 3_600_000

/**
 * Delays every `fsync` and `fdatasync` of a process, and resolves once that holds. It attaches `strace`, because `LD_PRELOAD` does not
 * reach a static program such as etcd. The other system calls of the process become a little slower too, until the cure.
 */
export async function delaySyncs(pid: number, delayMs: number): Promise<Cure> {
  const calls = 'fsync,fdatasync'
  const strace = spawn('strace', [
    `--attach=${pid}`,
    '--follow-forks',
    '--output=/dev/null',
    `--trace=${calls}`,
    `--inject=${calls}:delay_enter=${delayMs}ms`
  ])
  // When a tracer dies, the kernel resumes the threads that it has held.
  const killStrace = () => strace.kill('SIGKILL')
  process.once('exit', killStrace)
  strace.once('close', () => process.off('exit', killStrace))
  const closed = new Promise((resolve) => strace.once('close', resolve))
  await new Promise<void>((resolve, reject) => {
    let lastLine = ''
    createInterface({ input: strace.stderr }).on('line', (line) => {
      lastLine = line
      if (line.includes(`Process ${pid} attached`)) resolve()
    })
    strace.once('error', reject)
    strace.once('close', () => reject(new Error(`strace could not attach to ${pid}: ${lastLine}`)))
  })
  return async () => {
    killStrace()
    await closed
  }
}

/**
 * Holds every sync of a process until the cure. Reads, and writes to the page cache, still succeed. As with a real hung disk, a process
 * that is killed during a sync does not exit before the cure.
 */
export function hangSyncs(pid: number): Promise<Cure> {
  return delaySyncs(pid, hourMs)
}

/** Whether `strace` is installed and may attach to a child of this process. */
export async function mayDelaySyncs(): Promise<boolean> {
  const child = spawn('sleep', ['60'])
  try {
    const cure = await delaySyncs(child.pid ?? 0, 1)
    await cure()
    return true
  } catch {
    return false
  } finally {
    child.kill('SIGKILL')
  }
}

/** Stops a process until the cure. */
export function freeze(pid: number): Cure {
  signalIfRunning(pid, 'SIGSTOP')
  return async () => signalIfRunning(pid, 'SIGCONT')
}

/** Stops a process for `pauseMs` at the start of each period. The first pause begins at once. */
export function pauseRepeatedly(pid: number, pauseMs: number, periodMs: number): Cure {
  let resumption: NodeJS.Timeout
  const pause = (): void => {
    resumption = setTimeout(freeze(pid), pauseMs)
  }
  pause()
  const periods = setInterval(pause, periodMs)
  return async () => {
    clearInterval(periods)
    clearTimeout(resumption)
    signalIfRunning(pid, 'SIGCONT')
  }
}

function signalIfRunning(pid: number, signal: NodeJS.Signals): void {
  // A signal for pid 0 would stop this process and its whole group.
  assert(pid > 0, 'the process has been started')
  try {
    process.kill(pid, signal)
  } catch {
    // The process has exited.
  }
}
