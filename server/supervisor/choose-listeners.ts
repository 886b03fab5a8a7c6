import type { ProcessReport, ProcessStanding } from '../process/supervisor-link.ts'

const bestFirst: readonly ProcessStanding[] = ['member', 'outside', 'unready', 'stopping']

/**
 * Chooses the processes that listen on the shared ports: those with the best standing. If none can serve data, one
 * process listens, so that probes and `anneal init` get an answer. The present listeners continue until a chosen
 * process listens, so that the port is never closed in between.
 */
export function chooseListeners<Process extends { readonly report: ProcessReport | null }>(
  processes: readonly Process[]
): Set<Process> {
  const listens = ({ report }: Process) => report?.takesClients === true
  const best = bestFirst.find((one) => processes.some(({ report }) => report?.standing === one))
  const equals = processes.filter(({ report }) => report !== null && report.standing === best)
  const canServe = best === 'member' || best === 'outside'
  // If one process is enough, a process that listens already keeps the port.
  const single = equals.find(listens) ?? equals[0]
  const chosen = canServe ? equals : equals.filter((one) => one === single)
  if (chosen.some(listens)) return new Set(chosen)
  return new Set([...chosen, ...processes.filter(listens)])
}
