import type { IncomingMessage } from 'node:http'
import { toHex } from '../../../core/bytes.ts'
import { hash128 } from '../../../core/hash.ts'
import type { RunRequest } from '../../../repair/schedule/repair-runs.ts'
import { combineRuns } from '../../node/host-reports.ts'
import { runReport } from '../../node/repair-report.ts'
import type { HttpContext } from '../http-context.ts'

const idBytes = 8

/**
 * Starts and shows the repairs that an operator requests. The processes of a host share no partition, so a repair of the
 * host has one part in each process. The id of a part is derived from the id of the whole repair, so no process has to
 * remember the other parts.
 */
export function requestedRepairs({ node, host }: HttpContext) {
  const { service, governor } = node.repair
  const { runs } = service
  const partOf = (id: string) =>
    toHex(hash128(Buffer.from(`${id} ${node.id}`)).subarray(0, idBytes))

  const startPart = host.share('startRepair', (whole: RunRequest & { id: string }) => {
    runs.start(whole, partOf(whole.id))
  })
  const visit = host.share('repairRun', ({ id, cancels }: { id: string; cancels: boolean }) => {
    const ids = [id, partOf(id)]
    const run = runs.list().find((one) => ids.includes(one.id))
    if (run === undefined) return null
    return { node: node.id, report: runReport(cancels ? runs.cancel(run.id) : run, governor.pace) }
  })

  return {
    /** Resolves with the id of the repair. Errors: `overloaded`. */
    async start(request: IncomingMessage, run: RunRequest): Promise<string> {
      if (!host.isShared(request)) return runs.start(run).id
      const id = toHex(node.random.bytes(idBytes))
      await startPart(request, { ...run, id })
      return id
    },

    /** Reports on a repair, after cancelling it if asked to. Errors: `not_found`. */
    async report(request: IncomingMessage, id: string, cancels: boolean) {
      const { results } = await visit(request, { id, cancels })
      const parts = results.filter((part) => part !== null)
      const [first, ...others] = parts.map(({ report }) => report)
      if (first === undefined) return runReport(runs.status(id), governor.pace)
      if (first.id === id) return first
      const members = [node.id, ...host.siblingMembers]
      const absent = members.filter((member) => !parts.some((part) => part.node === member))
      return combineRuns(id, [first, ...others], absent)
    }
  }
}
