import type { FastifyReply, FastifyRequest } from 'fastify'
import { Type } from 'typebox'
import type { Job } from '../../../backup/job.ts'
import { notReady } from '../../../core/errors.ts'
import { findById } from '../../../core/lists.ts'
import { jsonResponse, text } from '../../../core/schema-parts.ts'
import type { App, HttpContext } from '../http-context.ts'
import * as schemas from '../schemas/backup.ts'
import { adminRoute, allowNoBody } from './admin-route.ts'

const params = Type.Object({ id: text('From the request that started the job') })
const job = jsonResponse('The job', schemas.jobSchema)
const all = jsonResponse('Oldest first', Type.Object({ jobs: Type.Array(schemas.jobSchema) }))
const backups = jsonResponse('The backups', schemas.listSchema)

function starting<Body>(summary: string, body: Body) {
  const accepted = jsonResponse('The job has started', schemas.jobSchema, 202)
  const route = adminRoute(summary, accepted, ['overloaded', 'not_ready'], { body })
  return { ...route, preValidation: allowNoBody }
}

/** Answers with a job that has started. The audit line names the target as the job does, without its secrets. */
function started(reply: FastifyReply, job: Job): FastifyReply {
  reply.request.audited = { subject: { job: job.id, target: job.target } }
  return reply.code(202).send(job.status())
}

/** `/admin/backups`. A target's secrets travel in a body, so even the listing is a POST. */
export function registerBackupRoutes(app: App, { node, host }: HttpContext): void {
  const { jobs } = node.backup
  const whenReady = () => {
    if (node.lifecycle.isReady) return jobs
    throw notReady(`this node is not ready (${node.lifecycle.unreadiness || 'stopping'})`)
  }

  app.post('/admin/backups', starting('Start a backup', schemas.createBody), ({ body }, reply) =>
    started(reply, whenReady().create(body))
  )

  const verify = starting('Start to check backups', schemas.verifyBody)
  app.post('/admin/backups/verify', verify, ({ body }, reply) => started(reply, jobs.verify(body)))

  const restore = starting('Start to restore a backup', schemas.restoreBody)
  app.post('/admin/backups/restore', restore, ({ body }, reply) => {
    if (body.into !== undefined) node.data.checkName('bucket', body.into)
    return started(reply, whenReady().restore(body))
  })

  const list = adminRoute(
    'List the backups of a target',
    backups,
    ['backup_failed', 'overloaded'],
    {
      body: schemas.listBody
    }
  )
  app.post('/admin/backups/list', { ...list, preValidation: allowNoBody }, ({ body }) =>
    jobs.list(body)
  )

  const show = adminRoute('Show the recent backup jobs of this node', all)
  const recentJobs = host.share('recentBackupJobs', () => jobs.all.map((one) => one.status()))
  app.get('/admin/backups', show, async ({ raw }) => {
    const { results } = await recentJobs(raw)
    return { jobs: results.flat().sort((a, b) => a.startedAt.localeCompare(b.startedAt)) }
  })

  const visitJob = host.share('backupJob', (call: { id: string; cancels: boolean }) => {
    const found = findById(jobs.all, call.id)
    if (call.cancels) found?.cancel('it was cancelled')
    return found?.status() ?? null
  })
  /** Errors: `not_found`. */
  const statusOf = async ({ raw }: FastifyRequest, id: string, cancels: boolean) => {
    const { results } = await visitJob(raw, { id, cancels })
    return results.find((status) => status !== null) ?? jobs.get(id).status()
  }

  const progress = adminRoute('Show the progress of a backup job', job, ['not_found'], { params })
  app.get('/admin/backups/:id', progress, (request) => statusOf(request, request.params.id, false))

  const cancel = adminRoute('Ask a backup job to stop', job, ['not_found'], { params })
  app.delete('/admin/backups/:id', cancel, (request) => statusOf(request, request.params.id, true))
}
