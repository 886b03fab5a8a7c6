import { readFile } from 'node:fs/promises'
import { parseProcStat } from '../../server/process/proc-stat.ts'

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
