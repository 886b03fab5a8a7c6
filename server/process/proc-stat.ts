/** The state and the CPU time of a process or thread on Linux. */
export interface ProcStat {
  /** Whether it runs or waits for a core. */
  readonly isRunnable: boolean
  /** User and system time together. */
  readonly cpuMs: number
}

/** USER_HZ is 100 on every architecture that Node.js supports. */
const tickMs = 10

/** Parses /proc/PID/stat as proc_pid_stat(5) describes it. Returns null if the text is malformed. */
export function parseProcStat(text: string): ProcStat | null {
  // The name of the program is in parentheses, and may itself contain parentheses and spaces.
  const nameEnd = text.lastIndexOf(') ')
  if (nameEnd < 0) return null
  const { 0: state, 11: user, 12: system } = text.slice(nameEnd + 2).split(' ')
  const cpuMs = (Number(user) + Number(system)) * tickMs
  return Number.isFinite(cpuMs) ? { isRunnable: state === 'R', cpuMs } : null
}
