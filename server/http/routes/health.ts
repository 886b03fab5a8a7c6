import { AggregatorRegistry, type MetricObjectWithValues, type MetricValue } from 'prom-client'
import { Type } from 'typebox'
import { AnnealError } from '../../../core/errors.ts'
import { anyText, operation, optionalFields, text } from '../../../core/schema-parts.ts'
import type { HealthApi } from '../../api/health-api.ts'
import { type Grant, hasAllBuckets, hasBucket } from '../../cluster/access/permissions.ts'
import { noBucket, type Ticket } from '../../gateway/admission-ticket.ts'
import type { App, HttpContext } from '../http-context.ts'

const plain = (description: string) => ({
  description,
  content: { 'text/plain': { schema: anyText } }
})
/** A probe with a misspelt `quorum` must not report a node that is cut off as ready, so no other parameter is allowed. */
const verbose = Type.Unknown({ description: 'With any value: list the checks' })
const quorum = Type.Unknown({
  description: 'With any value: a node that is slow, is cut off or has left is not ready'
})
const [livenessQuery, readinessQuery] = [
  optionalFields({ verbose }),
  optionalFields({ verbose, quorum })
]
/** The headers that identify the node. They let a client check an address before it sends an access token or data. */
const headers = {
  'X-Cluster-Id': text('The id of the cluster; absent while the node belongs to none'),
  'X-Ring-Epoch': text('The ring epoch, which changes with the membership'),
  'X-Shared-Port': text('`true` if the next connection may reach another process of the host')
}
const liveness = operation('health', 'Liveness probe', {
  200: { ...plain('The process is running'), headers }
})
const readiness = operation('health', 'Readiness probe', {
  200: plain('The node serves data'),
  503: plain('The node is not ready; the checks say why')
})
const metrics = operation('health', 'Prometheus metrics', { 200: plain('The exposition format') })

/** `/livez`, `/readyz` and `/metrics`. */
export function registerHealthRoutes(
  app: App,
  { gateway, host }: HttpContext,
  health: HealthApi
): void {
  app.get('/livez', { schema: { ...liveness, querystring: livenessQuery } }, (request, reply) => {
    const id = health.clusterId()
    if (host.isShared(request.raw)) reply.header('X-Shared-Port', 'true')
    if (id !== null) reply.header('X-Cluster-Id', id)
    return reply.header('X-Ring-Epoch', health.ringEpoch()).type('text/plain').send('ok\n')
  })

  app.get(
    '/readyz',
    { schema: { ...readiness, querystring: readinessQuery } },
    (request, reply) => {
      const checks = [...health.readiness()]
      const notice = gateway.authenticator.formerMemberNotice
      if (notice !== null) checks.push({ name: 'tokens', ok: false, detail: notice })
      if (host.isShared(request.raw)) {
        const ok = host.starting.length === 0
        const detail = ok ? 'all have started' : `waiting for ${host.starting.join(', ')}`
        checks.push({ name: 'processes', ok, detail })
      }
      // The plain probe omits this, because Kubernetes would remove the survivors of an outage too, and stall a rolling restart.
      if (request.query.quorum !== undefined) checks.push(...health.quorumChecks())
      const id = health.clusterId()
      if (id !== null) reply.header('X-Cluster-Id', id)
      const ready = checks.every(({ ok }) => ok)
      reply.code(ready ? 200 : 503).type('text/plain')
      if (request.query.verbose === undefined && ready) return reply.send('ok\n')
      const lines = checks.map(({ name, ok, detail }) => `[${ok ? '+' : '-'}] ${name}: ${detail}\n`)
      return reply.send(`${lines.join('')}${ready ? 'ready' : 'not ready'}\n`)
    }
  )

  const collect = host.share('metrics', async () => {
    const metrics = await (await health.scrape()).getMetricsAsJSON()
    // The label `node` keeps the series of the processes apart, so each sum has one term. By default, prom-client omits the start time.
    return metrics.map((metric) => ({ ...metric, aggregator: 'sum' as const }))
  })
  app.get('/metrics', { schema: metrics }, async ({ raw, call }, reply) => {
    const grant = gateway.environment.config.http.auth.metrics ? grantOf(call.ticket) : null
    const isLimited = grant !== null && !hasAllBuckets(grant)
    if (!isLimited && !host.isShared(raw)) {
      const own = await health.scrape()
      return reply.type(own.contentType).send(await own.metrics())
    }
    const { results } = await collect(raw)
    const source = AggregatorRegistry.aggregate(
      results.map((all) => (isLimited ? all.map((one) => visibleTo(grant, one)) : all))
    )
    return reply.type(source.contentType).send(await source.metrics())
  })
}

/** A node without a root token has not checked the request, but it may have entered a cluster that needs tokens. */
function grantOf(ticket: Ticket): Grant {
  const refusal = ticket.authorize('metrics', noBucket)
  if (refusal !== null) throw new AnnealError(refusal.code, refusal.message)
  return ticket.grant
}

/** Leaves out the series that name another bucket or another token. */
function visibleTo<Metric extends MetricObjectWithValues<MetricValue<string>>>(
  grant: Grant,
  metric: Metric
): Metric {
  const values = metric.values.filter(
    ({ labels: { bucket, token } }) =>
      (bucket === undefined || hasBucket(grant, String(bucket))) &&
      (token === undefined || token === grant.name)
  )
  return { ...metric, values }
}
