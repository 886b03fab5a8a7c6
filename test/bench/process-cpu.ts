import { readFile } from 'node:fs/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseProcStat } from '../../server/process/proc-stat.ts'

/** Processes are idle once they use less than `coreShareMax` for one poll. */
const idle = { pollMs: 200, coreShareMax: 0.25 }

/** Returns the user and system time that the processes have used; null if unknown, as on systems other than Linux. */
export async function readCpuMicros(pids: readonly number[]): Promise<number | null> {
  if (process.platform !== 'linux' || pids.length === 0) return null
  let sum = 0
  for (const pid of pids) {
    const stat = parseProcStat(await readFile(`/proc/${pid}/stat`, 'latin1').catch(() => ''))
    if (stat === null) return null
    sum += stat.cpuMs * 1000
  }
  return sum
}

/** Returns the sum of the highest resident memory that each process has had; null if unknown. */
export async function readPeakBytes(pids: readonly number[]): Promise<number | null> {
  if (pids.length === 0) return null
  let sum = 0
  for (const pid of pids) {
    const status = await readFile(`/proc/${pid}/status`, 'latin1').catch(() => '')
    const kibibytes = /^VmHWM:\s*(\d+) kB$/m.exec(status)?.[1]
    if (kibibytes === undefined) return null
    sum += Number(kibibytes) * 1024
  }
  return sum
}

/** Waits for the background work of a store, such as compactions, which would slow down the next measurement. */
export async function waitUntilIdle(
  pids: readonly number[],
  waitMsMax: number,
  signal: AbortSignal
): Promise<void> {
  const { pollMs, coreShareMax } = idle
  let before = await readCpuMicros(pids)
  for (let waitedMs = 0; before !== null && waitedMs < waitMsMax; waitedMs += pollMs) {
    await sleep(pollMs, undefined, { signal })
    const after = await readCpuMicros(pids)
    if (after === null || after - before < coreShareMax * pollMs * 1000) return
    before = after
  }
}
