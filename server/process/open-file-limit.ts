import { readFileSync } from 'node:fs'

/** How many files and connections this process may have open, infinite where any number; null where that is not known. */
export function openFileLimit(): number | null {
  // Node.js has raised the soft limit to the hard one.
  const soft = fromProc() ?? fromReport()
  if (soft === 'unlimited') return Number.POSITIVE_INFINITY
  const limit = Number(soft)
  return Number.isInteger(limit) ? limit : null
}

function fromProc(): string | undefined {
  try {
    return /^Max open files\s+(\S+)/m.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1]
  } catch {
    return undefined
  }
}

function fromReport(): unknown {
  // Without this the report looks up the names of all connections.
  Object.assign(process.report, { excludeNetwork: true })
  const report: { userLimits?: { open_files?: { soft?: unknown } } } = process.report.getReport()
  return report.userLimits?.open_files?.soft
}

/**
 * As many connections as are wanted, or as fit this share of what the process may open. The rest is for the database: where it
 * cannot open its next file, the node stops.
 */
export function connectionsWithin(share: number, wanted: number): number {
  const limit = openFileLimit() ?? Number.POSITIVE_INFINITY
  return Math.min(wanted, Math.floor(limit * share))
}
