import { Type } from 'typebox'
import { AnnealError } from '../../../core/errors.ts'
import { json, nullable, operation, optionalFields, text } from '../../../core/schema-parts.ts'
import { actOn, type MemberAction } from '../../node/member-actions.ts'
import type { Node } from '../../node/node.ts'
import type { App } from '../http-context.ts'

const outcome = Type.Object({
  node: Type.String(),
  result: Type.Unknown({ description: 'What the member has answered; null after an error' }),
  error: nullable(Type.Object({ code: Type.String(), detail: Type.String() }))
})
const outcomes = {
  200: json('One entry for each member', Type.Object({ nodes: Type.Array(outcome) }))
}
const member = text('The id of a member')
const params = Type.Object({ id: text('From the list of quarantined versions') })

function onAll(summary: string) {
  const querystring = optionalFields({ node: text('Ask only this member') })
  return { ...operation('admin', summary, outcomes, 'bad_parameter', 'not_found'), querystring }
}

function onOne(summary: string) {
  const querystring = Type.Object({ node: member }, { additionalProperties: false })
  return { ...operation('admin', summary, outcomes, 'bad_parameter', 'not_found'), querystring }
}

/** Returns the function that runs an action on all members, or on the one that the query names. */
function actorOf(node: Node) {
  return async (
    action: MemberAction,
    query: { readonly node?: string },
    given: Parameters<typeof actOn>[3] = {}
  ) => {
    const all = [node.id, ...node.cluster.others.map(({ id }) => id)].sort()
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

/** `/admin/cluster`: this node passes a call on to the members over its peer links, so a client needs only one address. */
export function registerClusterRoutes(app: App, node: Node): void {
  const act = actorOf(node)

  const start = {
    ...onAll('Start a repair on every member'),
    querystring: optionalFields({
      node: text('Ask only this member'),
      mode: Type.Enum(['incremental', 'full']),
      dryRun: Type.Boolean()
    })
  }
  app.post('/admin/cluster/repair', { schema: start }, ({ query }) =>
    act('startRepair', query, { isFull: query.mode === 'full', isDryRun: query.dryRun === true })
  )

  const cancel = onAll('Cancel the requested repairs of every member')
  app.delete('/admin/cluster/repair', { schema: cancel }, ({ query }) =>
    act('cancelRepairs', query)
  )

  const pause = onAll('Pause background repair on every member')
  app.post('/admin/cluster/repair/pause', { schema: pause }, ({ query }) =>
    act('pauseRepair', query)
  )

  const resume = onAll('Resume background repair on every member')
  app.post('/admin/cluster/repair/resume', { schema: resume }, ({ query }) =>
    act('resumeRepair', query)
  )

  const list = onAll('List the first 100 quarantined versions of every member')
  app.get('/admin/cluster/quarantine', { schema: list }, ({ query, grant }) =>
    act('listQuarantine', query, { buckets: grant.buckets })
  )

  const restore = { ...onOne('Restore a quarantined version through one member'), params }
  app.post('/admin/cluster/quarantine/:id/restore', { schema: restore }, async (request) => {
    await request.call.ticket.checkStillWanted()
    return act('restoreQuarantined', request.query, { id: request.params.id })
  })

  const drop = { ...onAll('Delete a quarantined version on every member'), params }
  app.delete('/admin/cluster/quarantine/:id', { schema: drop }, (request) =>
    act('dropQuarantined', request.query, { id: request.params.id })
  )

  const jobs = onAll('Show the backup schedule and the recent jobs of every member')
  app.get('/admin/cluster/backups', { schema: jobs }, ({ query }) => act('showBackups', query))

  const stored = onOne('List the backups in the backup.target of one member')
  app.get('/admin/cluster/backups/stored', { schema: stored }, ({ query }) =>
    act('listBackups', query)
  )

  const create = onOne('Back the cluster up to the backup.target of one member')
  app.post('/admin/cluster/backups', { schema: create }, ({ query }) => act('startBackup', query))
}
