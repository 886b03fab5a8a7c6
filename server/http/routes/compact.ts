import { Type } from 'typebox'
import { json, nullable, operation, text } from '../../../core/schema-parts.ts'
import type { Node } from '../../node/node.ts'
import { storageReport } from '../../node/storage-report.ts'
import { storageSchema } from '../../status/schemas.ts'
import type { App } from '../response.ts'

const compaction = json(
  'The compaction that was requested last, and the storage of this node',
  Type.Object({
    state: text('none, running, done or failed'),
    progress: Type.Number({ description: 'The fraction of the key ranges that is compacted' }),
    reason: nullable(text('Why it failed')),
    storage: storageSchema
  })
)
const show = operation('admin', 'Show the requested compaction', { 200: compaction })
const start = operation('admin', 'Give the space of dead rows back now', { 202: compaction })

/** `/admin/compact`. */
export function registerCompactRoutes(app: App, node: Node): void {
  const report = () => ({ ...node.reclaim.requested, storage: storageReport(node) })

  app.get('/admin/compact', { schema: show }, report)

  app.post('/admin/compact', { schema: start }, (_, reply) => {
    node.reclaim.request()
    return reply.code(202).send(report())
  })
}
