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

/**
 * Returns the most anonymous resident memory (`RssAnon`) of any of the processes, in bytes; null if unknown. It leaves out
 * mapped table files, which the kernel can take back.
 */
export async function readAnonymousBytes(pids: readonly number[]): Promise<number | null> {
  let most: number | null = null
  for (const pid of pids) {
    const status = await readFile(`/proc/${pid}/status`, 'latin1').catch(() => '')
    const kibibytes = /^RssAnon:\s*(\d+) kB$/m.exec(status)?.[1]
    if (kibibytes === undefined) return null
    most = Math.max(most ?? 0, Number(kibibytes) * 1024)
  }
  return most
}
