import { readdirSync, readFileSync } from 'node:fs'
import { type ProcStat, parseProcStat } from '../process/proc-stat.ts'
import { heartbeatMs, missedHeartbeatsMax } from '../process/supervisor-link.ts'

const blocked: ProcStat = { isRunnable: false, cpuMs: 0 }
/** Every check counts for at least this long, so that a process that spins is killed on a busy machine too. */
const checkMsMin = heartbeatMs / 10

/**
 * Decides whether a silent process hangs. The time in which it waits for a core hardly counts, because a restart would
 * only add to the overload. The watchdog counts checks instead of time, so that a pause of the whole machine kills no process.
 */
export class Watchdog {
  #silentMs = 0
  #cpuMs: number | null = null

  /** Records a sign of life. */
  reset(): void {
    this.#silentMs = 0
    this.#cpuMs = null
  }

  /** Counts one heartbeat interval, and returns whether the process hangs. */
  check(readActivity: () => ProcStat): boolean {
    // A healthy process never gets beyond the first check, which therefore does not ask the kernel.
    if (this.#silentMs === 0) this.#silentMs = heartbeatMs
    else {
      const { isRunnable, cpuMs } = readActivity()
      const usedMs = cpuMs - (this.#cpuMs ?? cpuMs)
      this.#cpuMs = cpuMs
      this.#silentMs += isRunnable
        ? Math.min(Math.max(usedMs, checkMsMin), heartbeatMs)
        : heartbeatMs
    }
    return this.#silentMs >= missedHeartbeatsMax * heartbeatMs
  }
}

/** Reads the activity of a process, which is runnable if any of its threads is. A process that cannot be inspected counts as blocked. */
export function activityOf(pid: number): ProcStat {
  try {
    const threads = readdirSync(`/proc/${pid}/task`)
    return {
      isRunnable: threads.some((id) => readStat(`/proc/${pid}/task/${id}`).isRunnable),
      cpuMs: readStat(`/proc/${pid}`).cpuMs
    }
  } catch {
    return blocked
  }
}

function readStat(directory: string): ProcStat {
  return parseProcStat(readFileSync(`${directory}/stat`, 'latin1')) ?? blocked
}
