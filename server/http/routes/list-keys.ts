import type { FastifyReply } from 'fastify'
import type { Static } from 'typebox'
import { noBytes } from '../../../core/bytes.ts'
import { answerHeadBytesMax } from '../../../core/limits.ts'
import type { Node } from '../../node/node.ts'
import { decodeCursor, encodeCursor, withoutForeignKey } from '../../requests/list/cursor.ts'
import { prefersOverJson } from '../content-negotiation.ts'
import { optionsOf } from '../kv/request-options.ts'
import type { App } from '../response.ts'
import { bucketParams, listLimitDefault, listSchema } from '../schemas/data.ts'

type ListQuery = Static<typeof listSchema.querystring>

/**
 * The longest cursor that is also sent as a header. A cursor contains a key, and a longer one is sent only in the body.
 */
const cursorHeaderMax = answerHeadBytesMax - 1024
const ndjson = 'application/x-ndjson'

/** `GET /kv/{bucket}`: one page of the keys of a bucket. */
export function registerListRoutes(app: App, node: Node): void {
  const schema = { ...listSchema, params: bucketParams }
  app.get('/kv/:bucket', { schema }, ({ params, query }, reply) =>
    listKeys(node, params.bucket, query, reply)
  )
  // In OpenAPI, the path of `POST /kv/batch` shadows the route above.
  const summary = 'List the keys of the bucket named "batch"'
  app.get('/kv/batch', { schema: { ...listSchema, summary } }, ({ query }, reply) =>
    listKeys(node, 'batch', query, reply)
  )
}

async function listKeys(node: Node, bucket: string, query: ListQuery, reply: FastifyReply) {
  const { raw, call } = reply.request
  const options = optionsOf(call, query)
  const listing = {
    bucket: node.data.checkBucket(bucket),
    prefix: Buffer.from(query.prefix ?? '')
  }
  const { keys, next } = await node.requests.keyScan.page({
    ...listing,
    limit: query.limit ?? listLimitDefault,
    cursor: query.cursor
      ? decodeCursor(node.keys, query.cursor, listing)
      : { partition: 0, from: noBytes },
    r: node.data.readQuorum(bucket, options),
    sloppy: options.sloppy ?? node.config.replication.sloppy,
    timeoutMs: options.timeoutMs ?? node.config.http.defaultTimeoutMs
  })
  call.holdResponse(keys.reduce((sum, key) => sum + key.length, 0))
  const cursor =
    next === null ? null : encodeCursor(node.keys, withoutForeignKey(next, listing), listing)
  if (cursor !== null && cursor.length <= cursorHeaderMax) reply.header('X-Cursor', cursor)
  if (!prefersOverJson(raw.headers.accept, ndjson)) return reply.send({ keys, cursor })
  const lines = keys.map((key) => `${JSON.stringify({ key })}\n`)
  if (cursor !== null) lines.push(`${JSON.stringify({ cursor })}\n`)
  return reply.type(ndjson).send(lines.join(''))
}
