import type { FastifySchema } from 'fastify'
import { Type } from 'typebox'
import { AnnealError } from '../../../core/errors.ts'
import { idsOf } from '../../../core/lists.ts'
import {
  anyBoolean,
  anyText,
  jsonResponse,
  nullable,
  optionalFields,
  text
} from '../../../core/schema-parts.ts'
import { actOn, type MemberAction } from '../../node/member-actions.ts'
import type { Node } from '../../node/node.ts'
import { sharedResult } from '../../status/collect/shared-result.ts'
import { type SlowRecord, visibleSlowRequests } from '../../status/collect/slow-requests.ts'
import { slowRequestsSchema } from '../../status/schemas.ts'
import type { App } from '../http-context.ts'
import { adminRoute } from './admin-route.ts'

const slowKeepMsPerPeer = 20

const outcome = Type.Object({
  node: anyText,
  result: Type.Unknown({ description: 'What the member has answered; null after an error' }),
  error: nullable(Type.Object({ code: anyText, detail: anyText }))
})
const outcomes = jsonResponse(
  'One entry for each member',
  Type.Object({ nodes: Type.Array(outcome) })
)
const params = Type.Object({ id: text('From the list of quarantined versions') })
const onAll = optionalFields({ node: text('Ask only this member') })
const onOne = Type.Object({ node: text('The id of a member') }, { additionalProperties: false })

/** The routes whose action takes no arguments. */
// biome-ignore format: a table
const plainRoutes = [
  ['DELETE', 'repair',         'cancelRepairs', onAll, 'Cancel the requested repairs of every member'],
  ['POST',   'repair/pause',   'pauseRepair',   onAll, 'Pause background repair on every member'],
  ['POST',   'repair/resume',  'resumeRepair',  onAll, 'Resume background repair on every member'],
  ['GET',    'backups',        'showBackups',   onAll, 'Show the backup schedule and the recent jobs of every member'],
  ['GET',    'backups/stored', 'listBackups',   onOne, 'List the backups in the backup.target of one member'],
  ['POST',   'backups',        'startBackup',   onOne, 'Back the cluster up to the backup.target of one member']
] as const

function routeOf<Parts extends FastifySchema>(summary: string, parts: Parts) {
  return adminRoute(summary, outcomes, ['not_found'], parts)
}

/** Returns the function that runs an action on all members, or on the one that the query names. */
function actorOf(node: Node) {
  return async (
    action: MemberAction,
    query: { readonly node?: string },
    given: Parameters<typeof actOn>[3] = {}
  ) => {
    const all = [node.id, ...idsOf(node.cluster.others)].sort()
    const chosen = all.filter((id) =>
      query.node === undefined ? !node.cluster.isWaiting(id) : id === query.node
    )
    if (query.node !== undefined && chosen.length === 0) {
      const message = '?node= names no member: GET /admin/status lists the members'
      throw new AnnealError('not_found', message)
    }
    return { nodes: await Promise.all(chosen.map((id) => actOn(node, id, action, given))) }
  }
}

/**
 * `/admin/cluster` and `/admin/slow`: this node passes a call on to the members over its peer links, so a client needs
 * only one address.
 */
export function registerClusterRoutes(app: App, node: Node): void {
  const act = actorOf(node)

  const start = routeOf('Start a repair on every member', {
    querystring: optionalFields({
      ...onAll.properties,
      mode: Type.Enum(['incremental', 'full']),
      dryRun: anyBoolean
    })
  })
  app.post('/admin/cluster/repair', start, ({ query }) =>
    act('startRepair', query, { isFull: query.mode === 'full', isDryRun: query.dryRun === true })
  )

  for (const [method, path, action, querystring, summary] of plainRoutes) {
    app.route({
      ...routeOf(summary, { querystring }),
      method,
      url: `/admin/cluster/${path}`,
      handler: ({ query }) => act(action, query)
    })
  }

  const list = routeOf('List the first 100 quarantined versions of every member', {
    querystring: onAll
  })
  app.get('/admin/cluster/quarantine', list, ({ query, grant }) =>
    act('listQuarantine', query, { buckets: grant.buckets })
  )

  const slow = adminRoute(
    'List the recent slow requests of all members',
    jsonResponse('The slow requests that the access token may see', slowRequestsSchema)
  )
  // Callers share a result, so that many dashboards do not cost more than one.
  const askForSlow = sharedResult(
    node.clock,
    () => slowKeepMsPerPeer * node.cluster.others.length,
    () => act('listSlowRequests', {})
  )
  app.get('/admin/slow', slow, async ({ grant }) => {
    const { nodes } = await askForSlow()
    const all = nodes.flatMap(({ result }) => (result ?? []) as SlowRecord[])
    const missing = nodes.flatMap(({ node, error }) => (error === null ? [] : node))
    return { requests: visibleSlowRequests(all, grant), missing }
  })

  const restore = routeOf('Restore a quarantined version through one member', {
    querystring: onOne,
    params
  })
  app.post('/admin/cluster/quarantine/:id/restore', restore, async (request) => {
    await request.call.ticket.checkStillWanted()
    return act('restoreQuarantined', request.query, { id: request.params.id })
  })

  const drop = routeOf('Delete a quarantined version on every member', {
    querystring: onAll,
    params
  })
  app.delete('/admin/cluster/quarantine/:id', drop, (request) =>
    act('dropQuarantined', request.query, { id: request.params.id })
  )
}
