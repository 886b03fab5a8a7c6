/** Shares of the open-file limit. Peers get a fifth, and the rest is for logs and compactions. */
export const clientsShare = 0.6
export const tablesShare = 0.15

/** The limit on open files and sockets. Infinite if there is none, null if it is unknown. */
export function openFileLimit(): number | null {
  // Otherwise the report does a reverse DNS lookup for every connection.
  Object.assign(process.report, { excludeNetwork: true })
  const report: { userLimits?: { open_files?: { soft?: unknown } } } = process.report.getReport()
  // Node.js has raised the soft limit to the hard one.
  const soft = report.userLimits?.open_files?.soft
  if (soft === 'unlimited') return Infinity
  return typeof soft === 'number' ? soft : null
}

/**
 * Caps the number of connections at a share of the open-file limit. The database needs the rest, and stops if it cannot
 * open a file.
 */
export function connectionsWithin(share: number, wanted: number): number {
  const limit = openFileLimit() ?? Infinity
  return Math.min(wanted, Math.floor(limit * share))
}
