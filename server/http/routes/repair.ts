import { jsonResponse } from '../../../core/schema-parts.ts'
import { capitalized } from '../../../core/wording.ts'
import { backgroundReport, repairReport } from '../../node/repair-report.ts'
import { watermarkReport } from '../../node/watermark-report.ts'
import { ofAllProcesses } from '../host-processes.ts'
import type { App, HttpContext } from '../http-context.ts'
import { backgroundSchema, repairSchema } from '../schemas/repair.ts'
import { adminRoute } from './admin-route.ts'
import { registerRequestedRepairs } from './requested-repairs.ts'

const report = jsonResponse('Repair on this node', repairSchema)
const show = adminRoute('Show repair by partition and peer', report)
const background = jsonResponse('The state of background repair', backgroundSchema)

/** `/admin/repair`: background repair, and repairs on demand. */
export function registerRepairRoutes(app: App, http: HttpContext): void {
  const { node, host } = http
  const { service, governor } = node.repair

  app.get('/admin/repair', show, () => ({
    ...repairReport(service, governor, node.clock.now()),
    watermarks: watermarkReport(node)
  }))

  registerRequestedRepairs(app, http)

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
