import { Type } from 'typebox'
import { hash128 } from '../../../core/hash.ts'
import { anyText, jsonResponse, text } from '../../../core/schema-parts.ts'
import type { RepairApi, RunReport } from '../../api/repair-api.ts'
import {
  backgroundSchema,
  repairOptionsSchema,
  repairSchema,
  runSchema
} from '../../api/repair-schemas.ts'
import { type Grant, hasAllBuckets, hasBucket } from '../../cluster/access/permissions.ts'
import { type HostResults, ofAllProcesses } from '../host-processes.ts'
import { combineRuns } from '../host-reports.ts'
import type { App, HttpContext } from '../http-context.ts'
import { adminRoute, allowNoBody } from './admin-route.ts'

type RunRequest = Parameters<RepairApi['startRun']>[0]

/** The part of a requested repair that one process runs. */
interface RunPart {
  readonly node: string
  readonly report: RunReport
}

const idBytes = 8

const report = jsonResponse('Repair on this node', repairSchema)
const show = adminRoute('Show repair by partition and peer', report)
const background = jsonResponse('The state of background repair', backgroundSchema)
const pause = adminRoute('Pause background repair on this node', background)
const resume = adminRoute('Resume background repair on this node', background)
const found = jsonResponse('The repair', runSchema)
const params = Type.Object({ id: text('From POST /admin/repair') })
const progress = adminRoute('Show the progress of a repair', found, ['not_found'], { params })
const cancel = adminRoute('Cancel a repair; it writes nothing more', found, ['not_found'], {
  params
})
const started = jsonResponse('The repair has started', Type.Object({ id: anyText }), 202)

/** `/admin/repair`: background repair, and repairs on demand. */
export function registerRepairRoutes(app: App, http: HttpContext, repair: RepairApi): void {
  app.get('/admin/repair', show, () => repair.report())

  registerRequestedRepairs(app, http, repair)

  const pauseAll = http.host.share('pauseRepair', () => repair.pause())
  app.post('/admin/repair/pause', pause, async ({ raw }) => {
    const [own] = ofAllProcesses(await pauseAll(raw))
    return own
  })

  const resumeAll = http.host.share('resumeRepair', () => repair.resume())
  app.post('/admin/repair/resume', resume, async ({ raw }) => {
    const [own] = ofAllProcesses(await resumeAll(raw))
    return own
  })
}

/**
 * Starts, shows and cancels the repairs that an operator requests. The processes of a host share no partition, so a repair
 * of the host has one part in each process. The id of a part is derived from the id of the whole repair, so no process has
 * to remember the other parts.
 */
function registerRequestedRepairs(app: App, http: HttpContext, repair: RepairApi): void {
  const { host } = http
  const { nodeId, config, random } = http.environment
  const partIdOf = (id: string) =>
    hash128(Buffer.from(`${id} ${nodeId}`))
      .subarray(0, idBytes)
      .toHex()
  /** Returns the id under which this process knows the repair or its part of it. */
  const ownIdOf = (id: string) => repair.runIds().find((own) => own === id || own === partIdOf(id))

  const startParts = host.share('startRepair', ({ run, id }: { run: RunRequest; id: string }) => {
    repair.startRun(run, partIdOf(id))
  })
  const describeParts = host.share('describeRepair', (id: string): RunPart | null => {
    const ownId = ownIdOf(id)
    return ownId === undefined ? null : { node: nodeId, report: repair.describeRun(ownId) }
  })
  const cancelParts = host.share('cancelRepair', (id: string): RunPart | null => {
    const ownId = ownIdOf(id)
    return ownId === undefined ? null : { node: nodeId, report: repair.cancelRun(ownId) }
  })
  /** Combines the parts of a repair. If no process has one, `describeRun` throws `not_found`. */
  const reportOf = (id: string, { results }: HostResults<RunPart | null>): RunReport => {
    const parts = results.filter((part) => part !== null)
    const [first, ...others] = parts.map((part) => part.report)
    if (first === undefined) return repair.describeRun(id)
    if (first.id === id) return first
    const members = [nodeId, ...host.siblingMembers]
    const absent = members.filter((member) => !parts.some((part) => part.node === member))
    return combineRuns(id, [first, ...others], absent)
  }

  const summary = 'Repair all partitions that this node shares with reachable members'
  const start = adminRoute(summary, started, ['overloaded', 'not_ready'], {
    body: repairOptionsSchema(config.cluster.partitions)
  })
  app.post('/admin/repair', { ...start, preValidation: allowNoBody }, async (request, reply) => {
    const {
      mode = 'incremental',
      dryRun = false,
      explain = false,
      partitions = null
    } = request.body
    const run = { mode, dryRun, explain, partitions }
    reply.code(202)
    if (!host.isShared(request.raw)) return { id: repair.startRun(run) }
    const id = random.bytes(idBytes).toHex()
    await startParts(request.raw, { run, id })
    return { id }
  })
  app.get('/admin/repair/:id', progress, async ({ raw, grant, params: { id } }) =>
    visibleTo(grant, reportOf(id, await describeParts(raw, id)))
  )
  app.delete('/admin/repair/:id', cancel, async ({ raw, params: { id } }) =>
    reportOf(id, await cancelParts(raw, id))
  )
}

/** Leaves out the keys of the buckets that an access token may not read. */
function visibleTo(grant: Grant, report: RunReport): RunReport {
  const { explanation } = report
  if (explanation === undefined || hasAllBuckets(grant)) return report
  const keys = explanation.keys.filter(({ bucket }) => bucket !== null && hasBucket(grant, bucket))
  return { ...report, explanation: { ...explanation, keys } }
}
