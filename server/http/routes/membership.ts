import { Type } from 'typebox'
import { anyText, jsonResponse, optionalFields, yesOrNo } from '../../../core/schema-parts.ts'
import type { FoundingApi, MembershipApi } from '../../api/cluster-api.ts'
import {
  announcedSchema,
  commitSchema,
  membershipSchema,
  planSchema,
  recoverySchema,
  stagedSchema,
  stageSchema
} from '../../membership/schemas.ts'
import type { App } from '../http-context.ts'
import { adminRoute } from './admin-route.ts'

const errors = ['impossible_change', 'not_ready', 'disk_full'] as const
const staged = jsonResponse('All staged steps', stagedSchema)
const announced = jsonResponse('The layout is announced', announcedSchema, 202)

const init = adminRoute(
  'Bootstrap a new cluster from the empty nodes that can reach each other',
  jsonResponse('The cluster has bootstrapped', Type.Object({ members: Type.Array(anyText) }), 202),
  ['cluster_exists', ...errors]
)
const show = adminRoute(
  'Show the members, the running change and the history',
  jsonResponse('The membership', membershipSchema)
)
const stage = adminRoute('Stage steps of a membership change', staged, errors, {
  body: stageSchema
})
const discard = adminRoute('Discard the staged steps', staged, errors)
const planned = jsonResponse('The plan', planSchema)
const plan = adminRoute('Show what the staged steps would move', planned, errors)
const commit = adminRoute(
  'Commit a plan',
  announced,
  [...errors, 'plan_changed', 'plan_has_warnings'],
  { body: commitSchema }
)
const cancel = adminRoute('Roll back the running membership change', announced, errors)
const recovery = jsonResponse('What may be lost', recoverySchema)
const planRecovery = adminRoute('Show what a recovery would give up', recovery, ['not_ready'])
const recover = adminRoute(
  'Restore service after a majority of the nodes have lost their disks',
  recovery,
  ['not_ready', 'plan_has_warnings', 'quorum_unavailable'],
  { querystring: optionalFields({ force: yesOrNo('Accepts the loss') }) }
)

/** `/admin/init`, `/admin/topology` and `/admin/recover`: founding, membership changes, and the recovery of a lost majority. */
export function registerMembershipRoutes(
  app: App,
  founding: FoundingApi,
  membership: MembershipApi
): void {
  app.post('/admin/init', init, async (_request, reply) =>
    reply.code(202).send(await founding.init())
  )

  app.get('/admin/topology', show, () => membership.status())

  app.post('/admin/topology/stage', stage, async (request) => {
    request.audited = { subject: request.body }
    return { staged: await membership.stage(request.body) }
  })

  app.delete('/admin/topology/stage', discard, async () => {
    await membership.discard()
    return { staged: [] }
  })

  app.get('/admin/topology/plan', plan, () => membership.plan())

  app.post('/admin/topology/commit', commit, async (request, reply) =>
    reply.code(202).send(await membership.commit(request.body))
  )

  app.post('/admin/topology/cancel', cancel, async (_request, reply) =>
    reply.code(202).send(await membership.cancel())
  )

  app.get('/admin/recover', planRecovery, () => membership.planRecovery())

  app.post('/admin/recover', recover, async (request) => {
    const done = await membership.recover({ force: request.query.force === true })
    request.audited = { subject: { down: done.down, lost: done.lost } }
    return done
  })
}
