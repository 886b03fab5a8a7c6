import { Type } from 'typebox'
import { empty, jsonResponse, optionalFields, text } from '../../../core/schema-parts.ts'
import type { QuarantineApi } from '../../api/repair-api.ts'
import { quarantinedSchema } from '../../api/repair-schemas.ts'
import { hasBucket } from '../../cluster/access/permissions.ts'
import type { App } from '../http-context.ts'
import { adminRoute } from './admin-route.ts'

const limitMax = 1000
const page = jsonResponse('Up to `limit` versions, ordered by id', Type.Array(quarantinedSchema))
const list = adminRoute('List the quarantined versions of this node', page, [], {
  querystring: optionalFields({
    limit: Type.Integer({ minimum: 1, maximum: limitMax }),
    after: Type.String({
      pattern: '^([0-9a-f]{32})?$',
      'x-takes': 'the id of a version, 32 hexadecimal digits in lower case',
      description: 'The last id of the previous page; empty for the first page'
    })
  })
})
const params = Type.Object({ id: text('From GET /admin/quarantine') })
const removed = { 204: empty('The version is no longer in quarantine') }
const drop = adminRoute('Delete a version permanently', removed, ['not_found', 'disk_full'], {
  params
})
const restore = adminRoute(
  'Restore a version as a new write',
  removed,
  [
    'not_found',
    'precondition_failed',
    'quorum_unavailable',
    'timeout',
    'too_many_siblings',
    'disk_full'
  ],
  { params }
)

/** `/admin/quarantine`: resurrected versions, which reappeared after all replicas had deleted them. */
export function registerQuarantineRoutes(app: App, quarantine: QuarantineApi): void {
  app.get('/admin/quarantine', list, ({ query, grant }) =>
    quarantine.list(query.limit ?? limitMax, query.after, (bucket) => hasBucket(grant, bucket))
  )

  app.post('/admin/quarantine/:id/restore', restore, async (request, reply) => {
    await request.call.ticket.stillWanted()
    await quarantine.restore(request.params.id)
    return reply.code(204).send()
  })

  app.delete('/admin/quarantine/:id', drop, async (request, reply) => {
    await quarantine.drop(request.params.id)
    return reply.code(204).send()
  })
}
