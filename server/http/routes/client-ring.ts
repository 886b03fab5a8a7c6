import { jsonResponse, operation } from '../../../core/schema-parts.ts'
import type { StatusApi } from '../../api/status-api.ts'
import { clientRingSchema } from '../../api/status-schemas.ts'
import type { App } from '../http-context.ts'

const schema = operation(
  'data',
  'Show where a client finds the replicas of a key',
  jsonResponse('The ring', clientRingSchema)
)

/** `GET /ring`. */
export function registerClientRingRoute(app: App, status: StatusApi): void {
  app.get('/ring', { schema }, () => status.clientRing())
}
