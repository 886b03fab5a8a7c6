import { Type } from 'typebox'
import { jsonResponse, optionalFields, text, yesOrNo } from '../../../core/schema-parts.ts'
import type { StorageApi } from '../../api/repair-api.ts'
import type { StatusApi } from '../../api/status-api.ts'
import { inspectionSchema, ringSchema, statusSchema } from '../../api/status-schemas.ts'
import { type Grant, hasAllBuckets } from '../../cluster/access/permissions.ts'
import { visibleHotKeys } from '../../status/collect/hot-keys.ts'
import { loadKeptSeconds } from '../../status/collect/load-recorder.ts'
import { limitedView } from '../../status/describe-cluster.ts'
import type { Overview } from '../../status/schemas.ts'
import { loadSchema } from '../../status/schemas.ts'
import type { App } from '../http-context.ts'
import { keyParams } from '../schemas/data.ts'
import { adminRoute } from './admin-route.ts'

const showStatus = adminRoute(
  'Show this node and the whole cluster',
  jsonResponse('The status', statusSchema),
  [],
  {
    querystring: optionalFields({
      local: yesOrNo('Ask no other node, and omit the overview')
    })
  }
)
const load = adminRoute(
  'Show the load of the whole cluster over time',
  jsonResponse('The load', loadSchema),
  [],
  {
    querystring: optionalFields({
      seconds: Type.Integer({ minimum: 1, maximum: loadKeptSeconds, description: 'Default: 3600' }),
      step: Type.Integer({ minimum: 10, maximum: 3600, description: 'In seconds. Default: 60' }),
      node: text('Count only this node or host')
    })
  }
)
const showRing = adminRoute(
  'List the partitions and their replicas',
  jsonResponse('The ring', ringSchema)
)
const replicas = jsonResponse('The replicas side by side', inspectionSchema)
const inspect = adminRoute('Show what each replica holds for a key', replicas, [], {
  params: keyParams,
  querystring: optionalFields({ local: yesOrNo('Ask only this node') })
})
const repairKey = adminRoute(
  'Repair one key and show its replicas',
  replicas,
  ['not_ready', 'quorum_unavailable', 'timeout'],
  { params: keyParams }
)

/** `/admin/status`, `/admin/load`, `/admin/ring` and `/admin/keys`. */
export function registerAdminRoutes(app: App, status: StatusApi, storage: StorageApi): void {
  app.get('/admin/status', showStatus, async ({ query, grant }) => {
    if (query.local === true) return status.local()
    const { overview } = await status.describeCluster()
    return { ...status.local(), overview: visibleOverview(overview, grant) }
  })

  app.get('/admin/load', load, async ({ query, grant }) => {
    const { seconds = 3600, step = 60 } = query
    const collected = await status.load(seconds, step, query.node || null)
    if (!hasAllBuckets(grant)) for (const sample of collected.samples) sample.diskPercent = null
    return collected
  })

  app.get('/admin/ring', showRing, () => status.ring())

  app.get('/admin/keys/:bucket/:key', inspect, ({ params, query }) =>
    storage.inspectKey(params.bucket, params.key, query.local === true ? 'local' : 'all')
  )

  app.post('/admin/keys/:bucket/:key/repair', repairKey, ({ params }) =>
    storage.repairKey(params.bucket, params.key)
  )
}

/** Returns the overview without what an access token with bucket patterns may not see. */
function visibleOverview(overview: Overview, grant: Grant): Overview {
  const hotKeys = visibleHotKeys(overview.hotKeys, grant)
  if (hasAllBuckets(grant)) return { ...overview, hotKeys }
  return {
    ...overview,
    hotKeys,
    replicas: limitedView.replicas(overview.replicas),
    findings: limitedView.findings(overview.findings, grant),
    nodes: limitedView.nodes(overview.nodes),
    history: limitedView.history(overview.history)
  }
}
