import type { FastifySchema } from 'fastify'
import { Type } from 'typebox'
import {
  anyBoolean,
  anyText,
  jsonResponse,
  nullable,
  optionalFields,
  text
} from '../../../core/schema-parts.ts'
import type { MemberAction, MemberActionsApi } from '../../api/cluster-api.ts'
import { visibleSlowRequests } from '../../status/collect/slow-requests.ts'
import { slowRequestsSchema } from '../../status/schemas.ts'
import type { App } from '../http-context.ts'
import { adminRoute } from './admin-route.ts'

const outcome = Type.Object({
  node: anyText,
  result: Type.Unknown({ description: 'What the member has answered; null after an error' }),
  error: nullable(Type.Object({ code: anyText, detail: anyText }))
})
const outcomes = jsonResponse(
  'One entry for each member',
  Type.Object({ nodes: Type.Array(outcome) }, { title: 'MemberOutcomes' })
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

/**
 * `/admin/cluster` and `/admin/slow`: this node passes a call on to the members over its peer links, so a client needs
 * only one address.
 */
export function registerClusterRoutes(app: App, actions: MemberActionsApi): void {
  const act = async (action: MemberAction, query: { readonly node?: string }) => ({
    nodes: await actions.run(action, query.node ?? null)
  })

  const start = routeOf('Start a repair on every member', {
    querystring: optionalFields({
      ...onAll.properties,
      mode: Type.Enum(['incremental', 'full']),
      dryRun: anyBoolean
    })
  })
  app.post('/admin/cluster/repair', start, ({ query }) =>
    act(
      { name: 'startRepair', isFull: query.mode === 'full', isDryRun: query.dryRun === true },
      query
    )
  )

  for (const [method, path, name, querystring, summary] of plainRoutes) {
    app.route({
      ...routeOf(summary, { querystring }),
      method,
      url: `/admin/cluster/${path}`,
      handler: ({ query }) => act({ name }, query)
    })
  }

  const sessions = routeOf('List the last anti-entropy sessions of every member', {
    querystring: onAll
  })
  app.get('/admin/cluster/repair/sessions', sessions, ({ query, grant }) =>
    act({ name: 'listSessions', buckets: grant.buckets }, query)
  )

  const list = routeOf('List the first 100 quarantined versions of every member', {
    querystring: onAll
  })
  app.get('/admin/cluster/quarantine', list, ({ query, grant }) =>
    act({ name: 'listQuarantine', buckets: grant.buckets }, query)
  )

  const slow = adminRoute(
    'List the recent slow requests of all members',
    jsonResponse('The slow requests that the access token may see', slowRequestsSchema)
  )
  app.get('/admin/slow', slow, async ({ grant }) => {
    const { records, missing } = await actions.slowRequests()
    return { requests: visibleSlowRequests(records, grant), missing }
  })

  const restore = routeOf('Restore a quarantined version through one member', {
    querystring: onOne,
    params
  })
  app.post('/admin/cluster/quarantine/:id/restore', restore, async (request) => {
    await request.call.ticket.stillWanted()
    return act({ name: 'restoreQuarantined', id: request.params.id }, request.query)
  })

  const drop = routeOf('Delete a quarantined version on every member', {
    querystring: onAll,
    params
  })
  app.delete('/admin/cluster/quarantine/:id', drop, (request) =>
    act({ name: 'dropQuarantined', id: request.params.id }, request.query)
  )
}
