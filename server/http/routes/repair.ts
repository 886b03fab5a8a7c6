import { Type } from 'typebox'
import { json, operation, text } from '../../../core/schema-parts.ts'
import { backgroundReport, repairReport } from '../../node/repair-report.ts'
import { watermarkReport } from '../../node/watermark-report.ts'
import { ofAllProcesses } from '../host-processes.ts'
import type { App, HttpContext } from '../http-context.ts'
import {
  backgroundSchema,
  repairOptionsSchema,
  repairSchema,
  runSchema
} from '../schemas/repair.ts'
import { requestedRepairs } from './requested-repairs.ts'

const report = { 200: json('Repair on this node', repairSchema) }
const show = operation('admin', 'Show repair by partition and peer', report)
const run = { 200: json('The repair', runSchema) }
const params = Type.Object({ id: text('From POST /admin/repair') })
const progress = operation('admin', 'Show the progress of a repair', run, 'not_found')
const cancel = operation('admin', 'Cancel a repair; it writes nothing more', run, 'not_found')
const background = { 200: json('The state of background repair', backgroundSchema) }
const pause = operation('admin', 'Pause background repair on this node', background)
const resume = operation('admin', 'Resume background repair on this node', background)

function startSchema(partitions: number) {
  const summary = 'Repair all partitions that this node shares with reachable members'
  const started = { 202: json('The repair has started', Type.Object({ id: Type.String() })) }
  const refusals = ['bad_body', 'bad_parameter', 'value_too_large'] as const
  return {
    ...operation('admin', summary, started, ...refusals, 'overloaded', 'not_ready'),
    body: repairOptionsSchema(partitions)
  }
}

/** `/admin/repair`: background repair, and repairs on demand. */
export function registerRepairRoutes(app: App, http: HttpContext): void {
  const { node, host } = http
  const { service, governor } = node.repair
  const repairs = requestedRepairs(http)

  app.get('/admin/repair', { schema: show }, () => ({
    ...repairReport(service, governor, node.clock.now()),
    watermarks: watermarkReport(node)
  }))

  app.post('/admin/repair', {
    schema: startSchema(node.config.cluster.partitions),
    preValidation: (request, _reply, done) => {
      if (request.body === undefined) request.body = {}
      done()
    },
    handler: async (request, reply) => {
      const { mode = 'incremental', dryRun = false, partitions = null } = request.body
      const id = await repairs.start(request.raw, { mode, dryRun, partitions })
      return reply.code(202).send({ id })
    }
  })

  app.get('/admin/repair/:id', { schema: { ...progress, params } }, (request) =>
    repairs.report(request.raw, request.params.id, false)
  )

  app.delete('/admin/repair/:id', { schema: { ...cancel, params } }, (request) =>
    repairs.report(request.raw, request.params.id, true)
  )

  const switchTo = host.share('switchRepair', async (to: 'pause' | 'resume') => {
    await service[to]()
    return backgroundReport(service, governor)
  })

  app.post('/admin/repair/pause', { schema: pause }, async ({ raw }) => {
    const [own] = ofAllProcesses(await switchTo(raw, 'pause'))
    return own
  })

  app.post('/admin/repair/resume', { schema: resume }, async ({ raw }) => {
    const [own] = ofAllProcesses(await switchTo(raw, 'resume'))
    return own
  })
}
