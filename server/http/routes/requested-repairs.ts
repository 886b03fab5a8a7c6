import type { IncomingMessage } from 'node:http'
import { Type } from 'typebox'
import { toHex } from '../../../core/bytes.ts'
import { hash128 } from '../../../core/hash.ts'
import { anyText, jsonResponse, text } from '../../../core/schema-parts.ts'
import type { RunRequest } from '../../../repair/schedule/repair-runs.ts'
import { combineRuns } from '../../node/host-reports.ts'
import { runReport } from '../../node/repair-report.ts'
import type { App, HttpContext } from '../http-context.ts'
import { repairOptionsSchema, runSchema } from '../schemas/repair.ts'
import { adminRoute, allowNoBody } from './admin-route.ts'

const idBytes = 8
const found = jsonResponse('The repair', runSchema)
const params = Type.Object({ id: text('From POST /admin/repair') })
const progress = adminRoute('Show the progress of a repair', found, ['not_found'], { params })
const cancel = adminRoute('Cancel a repair; it writes nothing more', found, ['not_found'], {
  params
})
const started = jsonResponse('The repair has started', Type.Object({ id: anyText }), 202)

/**
 * Starts and shows the repairs that an operator requests. The processes of a host share no partition, so a repair of the
 * host has one part in each process. The id of a part is derived from the id of the whole repair, so no process has to
 * remember the other parts.
 */
export function registerRequestedRepairs(app: App, { node, host }: HttpContext): void {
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

  const summary = 'Repair all partitions that this node shares with reachable members'
  const start = adminRoute(summary, started, ['overloaded', 'not_ready'], {
    body: repairOptionsSchema(node.config.cluster.partitions)
  })
  app.post(
    '/admin/repair',
    { ...start, preValidation: allowNoBody },
    async ({ raw, body }, reply) => {
      const { mode = 'incremental', dryRun = false, partitions = null } = body
      const run = { mode, dryRun, partitions }
      reply.code(202)
      if (!host.isShared(raw)) return { id: runs.start(run).id }
      const id = toHex(node.random.bytes(idBytes))
      await startPart(raw, { ...run, id })
      return { id }
    }
  )

  /** Reports on a repair, after cancelling it if asked to. Errors: `not_found`. */
  const reportOn = async (request: IncomingMessage, id: string, cancels: boolean) => {
    const { results } = await visit(request, { id, cancels })
    const parts = results.filter((part) => part !== null)
    const [first, ...others] = parts.map(({ report }) => report)
    if (first === undefined) return runReport(runs.status(id), governor.pace)
    if (first.id === id) return first
    const members = [node.id, ...host.siblingMembers]
    const absent = members.filter((member) => !parts.some((part) => part.node === member))
    return combineRuns(id, [first, ...others], absent)
  }
  app.get('/admin/repair/:id', progress, ({ raw, params }) => reportOn(raw, params.id, false))
  app.delete('/admin/repair/:id', cancel, ({ raw, params }) => reportOn(raw, params.id, true))
}
