import { readFile } from 'node:fs/promises'

/** The unit of /proc/PID/stat. USER_HZ is 100 on every architecture that Node.js supports. */
const microsPerTick = 10_000

/** Fields are numbered from 1 in proc(5); the state, number 3, is the first after the name. */
const stateField = 3
const userTimeField = 14
const systemTimeField = 15

/** Returns the user and system time that the processes have used; null if unknown, as on systems other than Linux. */
export async function readCpuMicros(pids: readonly number[]): Promise<number | null> {
  if (process.platform !== 'linux' || pids.length === 0) return null
  let sum = 0
  for (const pid of pids) {
    const stat = await readFile(`/proc/${pid}/stat`, 'latin1').catch(() => null)
    const micros = stat === null ? null : parseCpuMicros(stat)
    if (micros === null) return null
    sum += micros
  }
  return sum
}

/** Parses /proc/PID/stat; null if it is malformed. */
export function parseCpuMicros(stat: string): number | null {
  // The process name is in parentheses and may itself contain parentheses and spaces.
  const nameEnd = stat.lastIndexOf(') ')
  if (nameEnd < 0) return null
  const fields = stat.slice(nameEnd + 2).split(' ')
  const ticks =
    Number(fields[userTimeField - stateField]) + Number(fields[systemTimeField - stateField])
  return Number.isFinite(ticks) ? ticks * microsPerTick : null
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
