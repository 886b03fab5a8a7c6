import { Type } from 'typebox'
import { jsonResponse, text } from '../../../core/schema-parts.ts'
import { capitalized } from '../../../core/wording.ts'
import { backgroundReport, repairReport } from '../../node/repair-report.ts'
import { watermarkReport } from '../../node/watermark-report.ts'
import { ofAllProcesses } from '../host-processes.ts'
import type { App, HttpContext } from '../http-context.ts'
import {
  backgroundSchema,
  repairOptionsSchema,
  repairSchema,
  runSchema
} from '../schemas/repair.ts'
import { adminRoute, allowNoBody } from './admin-route.ts'
import { requestedRepairs } from './requested-repairs.ts'

const report = jsonResponse('Repair on this node', repairSchema)
const show = adminRoute('Show repair by partition and peer', report)
const run = jsonResponse('The repair', runSchema)
const params = Type.Object({ id: text('From POST /admin/repair') })
const progress = adminRoute('Show the progress of a repair', run, ['not_found'], { params })
const cancel = adminRoute('Cancel a repair; it writes nothing more', run, ['not_found'], { params })
const background = jsonResponse('The state of background repair', backgroundSchema)
const started = jsonResponse('The repair has started', Type.Object({ id: Type.String() }), 202)

/** `/admin/repair`: background repair, and repairs on demand. */
export function registerRepairRoutes(app: App, http: HttpContext): void {
  const { node, host } = http
  const { service, governor } = node.repair
  const repairs = requestedRepairs(http)

  app.get('/admin/repair', show, () => ({
    ...repairReport(service, governor, node.clock.now()),
    watermarks: watermarkReport(node)
  }))

  const summary = 'Repair all partitions that this node shares with reachable members'
  const start = adminRoute(summary, started, ['overloaded', 'not_ready'], {
    body: repairOptionsSchema(node.config.cluster.partitions)
  })
  app.post('/admin/repair', { ...start, preValidation: allowNoBody }, async (request, reply) => {
    const { mode = 'incremental', dryRun = false, partitions = null } = request.body
    const id = await repairs.start(request.raw, { mode, dryRun, partitions })
    return reply.code(202).send({ id })
  })

  app.get('/admin/repair/:id', progress, (request) =>
    repairs.report(request.raw, request.params.id, false)
  )

  app.delete('/admin/repair/:id', cancel, (request) =>
    repairs.report(request.raw, request.params.id, true)
  )

  const switchTo = host.share('switchRepair', async (to: 'pause' | 'resume') => {
    await service[to]()
    return backgroundReport(service, governor)
  })

  for (const to of ['pause', 'resume'] as const) {
    const route = adminRoute(`${capitalized(to)} background repair on this node`, background)
    app.post(`/admin/repair/${to}`, route, async ({ raw }) => {
      const [own] = ofAllProcesses(await switchTo(raw, to))
      return own
    })
  }
}
