import { jsonResponse } from '../../../core/schema-parts.ts'
import type { StorageApi } from '../../api/repair-api.ts'
import { compactionSchema } from '../../status/schemas.ts'
import { type HostProcesses, ofAllProcesses } from '../host-processes.ts'
import { combineCompactions } from '../host-reports.ts'
import type { App } from '../http-context.ts'
import { adminRoute } from './admin-route.ts'

const description = 'The compaction that was requested last, and the storage of this node'
const show = adminRoute(
  'Show the requested compaction',
  jsonResponse(description, compactionSchema)
)
const start = adminRoute(
  'Reclaim the disk space of deleted and overwritten rows now',
  jsonResponse(description, compactionSchema, 202)
)

/** `/admin/compact`. */
export function registerCompactRoutes(app: App, host: HostProcesses, storage: StorageApi): void {
  const describe = host.share('describeCompaction', () => storage.compaction())
  const compact = host.share('requestCompaction', () => {
    storage.requestCompaction()
    return storage.compaction()
  })

  app.get('/admin/compact', show, async ({ raw }) =>
    combineCompactions(ofAllProcesses(await describe(raw)))
  )

  app.post('/admin/compact', start, async ({ raw }, reply) =>
    reply.code(202).send(combineCompactions(ofAllProcesses(await compact(raw))))
  )
}
