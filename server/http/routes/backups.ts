import type { FastifyReply } from 'fastify'
import { Type } from 'typebox'
import type { JobStatus } from '../../../backup/job.ts'
import { notReady } from '../../../core/errors.ts'
import { findById } from '../../../core/lists.ts'
import { jsonResponse, text } from '../../../core/schema-parts.ts'
import { names } from '../../../core/wording.ts'
import type { BackupsApi } from '../../api/backups-api.ts'
import type { HostProcesses, HostResults } from '../host-processes.ts'
import type { App } from '../http-context.ts'
import * as schemas from '../schemas/backup.ts'
import { adminRoute, allowNoBody } from './admin-route.ts'

const params = Type.Object({ id: text('From the request that started the job') })
const job = jsonResponse('The job', schemas.jobSchema)
const all = jsonResponse('Oldest first', Type.Object({ jobs: Type.Array(schemas.jobSchema) }))
const stored = jsonResponse('The backups', schemas.listSchema)

function starting<Body>(summary: string, body: Body) {
  const accepted = jsonResponse('The job has started', schemas.jobSchema, 202)
  const route = adminRoute(summary, accepted, ['overloaded', 'not_ready'], { body })
  return { ...route, preValidation: allowNoBody }
}

/** Answers with a job that has started. The audit line names the target as the job does, without its secrets. */
function started(reply: FastifyReply, status: JobStatus): FastifyReply {
  reply.request.audited = { subject: { job: status.id, target: status.target } }
  return reply.code(202).send(status)
}

/** `/admin/backups`. A target's secrets travel in a body, so even the listing is a POST. */
export function registerBackupRoutes(app: App, host: HostProcesses, backups: BackupsApi): void {
  const create = starting('Start a backup', schemas.createBody)
  app.post('/admin/backups', create, ({ body }, reply) => started(reply, backups.create(body)))

  const verify = starting('Start to check backups', schemas.verifyBody)
  app.post('/admin/backups/verify', verify, ({ body }, reply) =>
    started(reply, backups.verify(body))
  )

  const restore = starting('Start to restore a backup', schemas.restoreBody)
  app.post('/admin/backups/restore', restore, ({ body }, reply) =>
    started(reply, backups.restore(body))
  )

  const list = adminRoute('List the backups of a target', stored, ['backup_failed', 'overloaded'], {
    body: schemas.listBody
  })
  app.post('/admin/backups/list', { ...list, preValidation: allowNoBody }, ({ body }) =>
    backups.list(body)
  )

  const show = adminRoute('Show the recent backup jobs of this node', all)
  const recentJobs = host.share('recentBackupJobs', () => backups.recentJobs())
  app.get('/admin/backups', show, async ({ raw }) => {
    const { results } = await recentJobs(raw)
    return { jobs: results.flat().sort((a, b) => a.startedAt.localeCompare(b.startedAt)) }
  })

  const ownJob = (id: string) => findById(backups.recentJobs(), id) ?? null
  const findJob = host.share('findBackupJob', ownJob)
  const cancelJob = host.share('cancelBackupJob', (id: string) => {
    backups.cancelJob(id)
    return ownJob(id)
  })
  /** Returns the status from the process that has the job. If none has it, `describeJob` throws `not_found`. */
  const statusIn = ({ results, silent }: HostResults<JobStatus | null>, id: string) => {
    const status = results.find((one) => one !== null)
    if (status === undefined && silent.length > 0)
      throw notReady(`${names(silent)} did not answer, and may run the job; retry`)
    return status ?? backups.describeJob(id)
  }

  const progress = adminRoute(
    'Show the progress of a backup job',
    job,
    ['not_found', 'not_ready'],
    { params }
  )
  app.get('/admin/backups/:id', progress, async ({ raw, params: { id } }) =>
    statusIn(await findJob(raw, id), id)
  )

  const cancel = adminRoute('Ask a backup job to stop', job, ['not_found', 'not_ready'], { params })
  app.delete('/admin/backups/:id', cancel, async ({ raw, params: { id } }) =>
    statusIn(await cancelJob(raw, id), id)
  )
}
