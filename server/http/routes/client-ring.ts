import { Type } from 'typebox'
import { anyInteger, anyText, jsonResponse, operation, text } from '../../../core/schema-parts.ts'
import type { StatusApi } from '../../api/status-api.ts'
import type { App } from '../http-context.ts'

const member = Type.Object({
  id: anyText,
  http: text('The advertised address, as host:port'),
  shared: Type.Optional(text('The address that the processes of its host share, if it is another')),
  region: anyText,
  slow: Type.Optional(Type.Literal(true, { description: 'Clients should prefer other members' }))
})
const ring = Type.Object({
  version: text('Send it as X-Ring-Version; a response has that header if the ring has changed'),
  cluster: text('The id of the cluster; empty while the node belongs to none'),
  members: Type.Array(member, { description: 'Includes waiting nodes and former members' }),
  partitions: Type.Array(Type.Array(anyInteger), {
    description: 'For each partition, its replicas as indexes into members'
  })
})
const schema = operation(
  'data',
  'Show where a client finds the replicas of a key',
  jsonResponse('The ring', ring)
)

/** `GET /ring`. */
export function registerClientRingRoute(app: App, status: StatusApi): void {
  app.get('/ring', { schema }, () => status.clientRing())
}
