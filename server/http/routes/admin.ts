import { Type } from 'typebox'
import { jsonResponse, optionalFields, text, yesOrNo } from '../../../core/schema-parts.ts'
import { summarizeHints } from '../../../repair/hinted-handoff/hints-report.ts'
import { HostNames } from '../../../ring/membership/host-names.ts'
import { hasAllBuckets } from '../../cluster/access/permissions.ts'
import { isPresent } from '../../cluster/cluster-state.ts'
import type { Node } from '../../node/node.ts'
import { repairStatusReport } from '../../node/repair-report.ts'
import { visibleHotKeys } from '../../status/collect/hot-keys.ts'
import { loadKeptSeconds } from '../../status/collect/load-recorder.ts'
import { limitedView } from '../../status/describe-cluster.ts'
import { loadSchema } from '../../status/schemas.ts'
import { describeTls } from '../../tls/node-tls.ts'
import type { App } from '../http-context.ts'
import { inspectionSchema, ringSchema, statusSchema } from '../schemas/admin.ts'
import { keyParams } from '../schemas/data.ts'
import { adminRoute } from './admin-route.ts'

const status = adminRoute(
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
export function registerAdminRoutes(app: App, node: Node): void {
  app.get('/admin/status', status, async ({ query, grant }) => {
    const collected = query.local === true ? null : await node.overview.collect()
    if (collected === null) return describeStatus(node)
    const { overview } = collected
    const limited = !hasAllBuckets(grant) && {
      replicas: limitedView.replicas(overview.replicas),
      findings: limitedView.findings(overview.findings),
      nodes: limitedView.nodes(overview.nodes),
      history: limitedView.history(overview.history)
    }
    const hotKeys = visibleHotKeys(overview.hotKeys, grant)
    return { ...describeStatus(node), overview: { ...overview, hotKeys, ...limited } }
  })

  app.get('/admin/load', load, async ({ query, grant }) => {
    const { seconds = 3600, step = 60 } = query
    const chosen = query.node ? new HostNames(node.cluster.members).idsOf(query.node) : null
    const collected = await node.overview.collectLoad(seconds, step, chosen)
    if (!hasAllBuckets(grant)) for (const sample of collected.samples) sample.diskPercent = null
    return collected
  })

  app.get('/admin/ring', showRing, () => {
    const { ring } = node.cluster
    const partitions = Array.from({ length: ring.partitions }, (_, id) => ({
      id,
      replicas: ring.replicas(id),
      pending: ring.pending(id)
    }))
    return { epoch: ring.epoch, partitions }
  })

  app.get('/admin/keys/:bucket/:key', inspect, (request) => {
    const key = node.data.checkKey(request.params.bucket, request.params.key)
    return node.requests.inspectKey(key, request.query.local === true)
  })

  app.post('/admin/keys/:bucket/:key/repair', repairKey, async (request) => {
    const key = node.data.checkKey(request.params.bucket, request.params.key)
    await node.requests.reads.repairKey(key)
    return node.requests.inspectKey(key, false)
  })
}

function describeStatus(node: Node) {
  const { cluster, peers, config, release, repair, clock } = node
  const members = cluster.members
    .filter((member) => member.id === node.id || isPresent(member))
    .map(({ id, host, http, peer, zone, region, weight, state }) => ({
      id,
      host,
      http,
      peer,
      zone,
      region,
      weight,
      state,
      waiting: cluster.isWaiting(id),
      up: id === node.id || peers.isUp(id)
    }))
  return {
    node: {
      id: node.id,
      version: release,
      state: node.lifecycle.state,
      reason: node.lifecycle.unreadiness || null,
      uptimeSeconds: Math.floor(node.lifecycle.uptimeMs / 1000),
      behind: node.replica.standings.partitionsBehind,
      diskFull: node.disk.refusal('value')?.message ?? null,
      tls: describeTls(node.tls)
    },
    cluster: {
      name: config.cluster.name,
      id: cluster.id,
      epoch: cluster.ring.epoch,
      partitions: cluster.ring.partitions,
      members,
      refused: peers.refusals,
      strangers: peers.foreignRefusals,
      shortage: node.requests.shortage()
    },
    hints: summarizeHints(node.handoff.store),
    repair: repairStatusReport(repair.service, repair.governor, clock.now())
  }
}
