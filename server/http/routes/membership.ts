import { Type } from 'typebox'
import { json, operation, optionalFields } from '../../../core/schema-parts.ts'
import {
  announcedSchema,
  commitSchema,
  membershipSchema,
  planSchema,
  recoverySchema,
  stagedSchema,
  stageSchema
} from '../../membership/schemas.ts'
import type { Node } from '../../node/node.ts'
import type { App } from '../http-context.ts'

const errors = ['impossible_change', 'not_ready', 'disk_full'] as const
const bodyErrors = [...errors, 'bad_body', 'value_too_large'] as const
const staged = { 200: json('All staged steps', stagedSchema) }
const announced = { 202: json('The layout is announced', announcedSchema) }

const init = operation(
  'admin',
  'Found a cluster from the empty nodes that have met',
  { 202: json('The cluster is founded', Type.Object({ members: Type.Array(Type.String()) })) },
  'cluster_exists',
  ...errors
)
const show = operation('admin', 'Show the members, the running change and the history', {
  200: json('The membership', membershipSchema)
})
const stage = {
  ...operation('admin', 'Stage steps of a membership change', staged, ...bodyErrors),
  body: stageSchema
}
const discard = operation('admin', 'Forget the staged steps', staged, ...errors)
const planned = { 200: json('The plan', planSchema) }
const plan = operation('admin', 'Show what the staged steps would move', planned, ...errors)
const conflicts = ['plan_changed', 'plan_has_warnings'] as const
const commit = {
  ...operation('admin', 'Carry out a plan', announced, ...bodyErrors, ...conflicts),
  body: commitSchema
}
const cancel = operation(
  'admin',
  'Go back to the members before the running change',
  announced,
  ...errors
)
const recovery = { 200: json('What may be lost', recoverySchema) }
const planRecovery = operation('admin', 'Show what a recovery would give up', recovery, 'not_ready')
const recover = {
  ...operation(
    'admin',
    'Serve again after a majority has lost its disks',
    recovery,
    'bad_parameter',
    'not_ready',
    'plan_has_warnings',
    'quorum_unavailable'
  ),
  querystring: optionalFields({ force: Type.Boolean({ description: 'Accepts the loss' }) })
}

/** `/admin/init`, `/admin/topology` and `/admin/recover`: founding, membership changes, and the recovery of a lost majority. */
export function registerMembershipRoutes(app: App, { founding, membership }: Node): void {
  app.post('/admin/init', { schema: init }, async (_request, reply) =>
    reply.code(202).send(await founding.init())
  )

  app.get('/admin/topology', { schema: show }, () => membership.status())

  app.post('/admin/topology/stage', { schema: stage }, async (request) => {
    Object.assign(request.audited, { subject: request.body })
    return { staged: await membership.stage(request.body) }
  })

  app.delete('/admin/topology/stage', { schema: discard }, async () => {
    await membership.discard()
    return { staged: [] }
  })

  app.get('/admin/topology/plan', { schema: plan }, () => membership.plan())

  app.post('/admin/topology/commit', { schema: commit }, async (request, reply) =>
    reply.code(202).send(await membership.commit(request.body))
  )

  app.post('/admin/topology/cancel', { schema: cancel }, async (_request, reply) =>
    reply.code(202).send(await membership.cancel())
  )

  app.get('/admin/recover', { schema: planRecovery }, () => membership.planRecovery())

  app.post('/admin/recover', { schema: recover }, async (request) => {
    const done = await membership.recover(request.query.force === true)
    Object.assign(request.audited, { subject: { down: done.down, lost: done.lost } })
    return done
  })
}
