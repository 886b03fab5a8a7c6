import { jsonResponse } from '../../../core/schema-parts.ts'
import { combineCompactions } from '../../node/host-reports.ts'
import { compactionReport } from '../../node/storage-report.ts'
import { compactionSchema } from '../../status/schemas.ts'
import { ofAllProcesses } from '../host-processes.ts'
import type { App, HttpContext } from '../http-context.ts'
import { adminRoute } from './admin-route.ts'

const description = 'The compaction that was requested last, and the storage of this node'
const show = adminRoute(
  'Show the requested compaction',
  jsonResponse(description, compactionSchema)
)
const start = adminRoute(
  'Give the space of dead rows back now',
  jsonResponse(description, compactionSchema, 202)
)

/** `/admin/compact`. */
export function registerCompactRoutes(app: App, { node, host }: HttpContext): void {
  const visit = host.share('compaction', (starts: boolean) => {
    if (starts) node.reclaim.request()
    return compactionReport(node)
  })

  app.get('/admin/compact', show, async ({ raw }) =>
    combineCompactions(ofAllProcesses(await visit(raw, false)))
  )

  app.post('/admin/compact', start, async ({ raw }, reply) =>
    reply.code(202).send(combineCompactions(ofAllProcesses(await visit(raw, true))))
  )
}
