import type { ExtraRoutes } from '../server/http/http-server.ts'
import { registerEventRoutes } from './event-routes.ts'
import { registerPageRoutes } from './page-routes.ts'

/** Adds the dashboard's page and its event stream to a node's HTTP server. */
export const registerDashboard: ExtraRoutes = (app, { node, admission, requestMetrics }) => {
  registerEventRoutes(app, node, requestMetrics.latencies, ({ raw }) => admission.releaseBody(raw))
  registerPageRoutes(app)
}
