import { noBytes } from '../../../core/bytes.ts'
import { checkStillWanted } from '../../requests/gateway/abandoned-writes.ts'
import { keepBodiesAsBytes } from '../body-parsers.ts'
import { readResponse, writeResponse } from '../kv/key-response.ts'
import { preconditionOf } from '../kv/preconditions.ts'
import { putRequestOf } from '../kv/put-request.ts'
import { optionsOf } from '../kv/request-options.ts'
import { requireReady } from '../request-checks.ts'
import { type App, callOf, type HttpContext, send } from '../response.ts'
import { deleteSchema, getSchema, putSchema } from '../schemas/data.ts'
import { joinBatch } from '../../requests/gateway/tick-batching.ts'

const path = '/kv/:bucket/:key'

/** Get, put and delete of one key. Needs its own Fastify scope, because it replaces the body parser. */
export function registerKeyRoutes(app: App, http: HttpContext): void {
  const { node, admission } = http
  app.addHook('onRequest', requireReady(node))
  keepBodiesAsBytes(app)

  const config = { swagger: { exposeHeadRoute: true } }
  app.get(path, { schema: getSchema, config }, ({ raw, params, query }, reply) =>
    admission.admit(async () => {
      const call = callOf(reply)
      await joinBatch()
      const view = await node.data.get(params.bucket, params.key, optionsOf(raw, query))
      send(http, call, readResponse(http, call, view, query.sibling))
      return reply.hijack()
    })
  )

  const putOptions = { schema: putSchema, bodyLimit: node.config.limits.maxValueBytes }
  app.put(path, putOptions, ({ raw, params, query, body }, reply) =>
    admission.admit(async () => {
      const call = callOf(reply)
      const put = putRequestOf(node, raw, query, Buffer.isBuffer(body) ? body : noBytes)
      await joinBatch(put.value.length)
      const receipt = await node.data.put(params.bucket, params.key, put)
      send(http, call, writeResponse(http, call, receipt))
      return reply.hijack()
    })
  )

  app.delete(path, { schema: deleteSchema }, ({ raw, params, query }, reply) =>
    admission.admit(async () => {
      const call = callOf(reply)
      const receipt = await node.data.delete(params.bucket, params.key, {
        ...optionsOf(raw, query),
        ...preconditionOf(raw.headers),
        stillWanted: () => checkStillWanted(node, raw)
      })
      send(http, call, writeResponse(http, call, receipt))
      return reply.hijack()
    })
  )
}
