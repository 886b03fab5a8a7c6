import { jsonResponse } from '../../../core/schema-parts.ts'
import type { StatusApi } from '../../api/status-api.ts'
import { configReportSchema } from '../../config/config-report.ts'
import type { App } from '../http-context.ts'
import { adminRoute } from './admin-route.ts'

const show = adminRoute(
  'Show the effective settings of this node',
  jsonResponse('The settings, without secrets', configReportSchema)
)

/** `/admin/config`. */
export function registerConfigRoutes(app: App, status: StatusApi): void {
  app.get('/admin/config', show, () => status.settings())
}
