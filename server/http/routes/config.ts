import { redact } from '../../../core/redaction.ts'
import { jsonResponse } from '../../../core/schema-parts.ts'
import { configReportSchema } from '../../config/config-report.ts'
import type { Node } from '../../node/node.ts'
import type { App } from '../http-context.ts'
import { adminRoute } from './admin-route.ts'

const show = adminRoute(
  'Show the settings in force on this node',
  jsonResponse('The settings, without secrets', configReportSchema)
)

/** `/admin/config`. Texts are redacted like those of the log, because a secret may be in the wrong setting. */
export function registerConfigRoutes(app: App, node: Node): void {
  app.get('/admin/config', show, () => {
    const { settings = [], needsRestart = [], reloadFailure = null } = node.settings?.report ?? {}
    return {
      node: node.id,
      settings: settings.map((each) =>
        typeof each.value === 'string' ? { ...each, value: redact(each.value) } : each
      ),
      needsRestart,
      reloadFailure: reloadFailure && redact(reloadFailure)
    }
  })
}
