import type { TypeBoxTypeProvider } from '@fastify/type-provider-typebox'
import type { FastifyInstance, FastifyRequest } from 'fastify'
import type { Static } from 'typebox'
import { AnnealError } from '../../../core/errors.ts'
import { batchOperationsMax } from '../../../core/limits.ts'
import { replicationOf } from '../../config/replicas-setting.ts'
import type { Node } from '../../node/node.ts'
import type { KeyView, RequestOptions, WriteRequest } from '../../requests/data-service.ts'
import { replicaCount } from '../../requests/quorum.ts'
import type { Admission } from '../admission.ts'
import { defaultContentType, describeSibling, expiryDate } from '../kv/key-response.ts'
import { quorumsOf } from '../kv/request-options.ts'
import { problemOf } from '../problem.ts'
import { checkStillWanted, whenReady } from '../readiness.ts'
import { batchAnswers } from '../schemas/common.ts'
import { batchBody, plainQuery } from '../schemas/data.ts'
import { arrived, startedPerTick } from '../tick-batching.ts'

const body = batchBody(batchOperationsMax)
type Operation = Static<typeof body>['ops'][number]

/** `/kv/batch`: many operations in one request, each with its own outcome. Not atomic. */
export function registerBatchRoute(app: FastifyInstance, node: Node, admission: Admission): void {
  const schema = {
    summary: 'Several operations in one request; not atomic',
    tags: ['data'],
    querystring: plainQuery(replicaCount(replicationOf(node.config.replication))),
    body,
    response: batchAnswers
  }
  const options = { schema, onRequest: whenReady(node) }
  app.withTypeProvider<TypeBoxTypeProvider>().post('/kv/batch', options, (request, reply) =>
    admission.admit(async () => {
      const quorums = quorumsOf(request, request.query)
      const hold = admission.holdPieces(reply)
      const run = inOrderOfKeys((operation) => carryOut(node, operation, request, quorums, hold))
      const results = await runAll(request.body.ops, run)
      return reply.type('application/json; charset=utf-8').send(joined(results))
    })
  )
}

/** The result as JSON; a write is not refused once it is done. */
async function carryOut(
  node: Node,
  operation: Operation,
  request: FastifyRequest,
  quorums: RequestOptions,
  hold: (bytes: number) => void
): Promise<Buffer> {
  try {
    if (operation.op === 'get') return await read(node, operation, quorums, hold)
    const stillWanted = () => checkStillWanted(node, request.raw, true)
    return asJson(await write(node, operation, { ...quorums, stillWanted }))
  } catch (thrown) {
    return asJson(problemOf(AnnealError.from(thrown)))
  }
}

function asJson(value: object): Buffer {
  return Buffer.from(JSON.stringify(value))
}

function joined(results: readonly Buffer[]): Buffer {
  const comma = Buffer.from(',')
  const list = results.flatMap((result, i) => (i === 0 ? [result] : [comma, result]))
  return Buffer.concat([Buffer.from('{"atomic":false,"results":['), ...list, Buffer.from(']}')])
}

/** `hold` is called with the size of what was found, and before anything is done for which there is no room, or nobody waits. */
async function read(
  node: Node,
  { bucket, key, context }: Operation,
  quorums: RequestOptions,
  hold: (bytes: number) => void
): Promise<Buffer> {
  hold(0)
  const view = await node.data.get(bucket, key, { ...quorums, context: context || undefined })
  hold(0)
  const result = asJson(describeView(view))
  hold(result.length)
  return result
}

async function write(node: Node, operation: Operation, asked: WriteRequest) {
  const { op, bucket, key, value, context, contentType, ttl } = operation
  const options = { ...asked, context: context || undefined }
  if (op === 'delete') {
    const receipt = await node.data.delete(bucket, key, options)
    return { status: 204, context: receipt.context, etag: receipt.etag }
  }
  if (value === undefined) throw new AnnealError('bad_body', 'a put needs a value, in base64')
  const bytes = Buffer.from(value, 'base64')
  if (withoutPadding(bytes.toString('base64')) !== withoutPadding(value)) {
    throw new AnnealError('bad_body', 'the value of a put is not base64')
  }
  const receipt = await node.data.put(bucket, key, {
    ...options,
    value: bytes,
    contentType: contentType ?? defaultContentType,
    meta: [],
    ttlSeconds: ttl
  })
  const expires = expiryDate(receipt.expiresAtMs)
  return { status: 204, context: receipt.context, etag: receipt.etag, expires }
}

// A pattern that looks for the end would begin anew at every sign of a long run elsewhere: minutes for 100 KB.
function withoutPadding(base64: string): string {
  let end = base64.length
  while (base64[end - 1] === '=') end--
  return base64.slice(0, end)
}

function describeView(view: KeyView) {
  const { state, siblings, context, etag } = view
  const [first] = siblings
  if (state === 'none') {
    return problemOf(new AnnealError('not_found', 'the key has no value'))
  }
  if (state === 'deleted' || first === undefined) {
    const error = problemOf(new AnnealError('not_found', 'the key was deleted, or has expired'))
    return { ...error, deleted: true, context }
  }
  if (siblings.length === 1) return { status: 200, context, ...describeSibling(first) }
  return { status: 300, context, etag, siblings: siblings.map(describeSibling) }
}

/** What is asked of one key is done in the order of the list, however far apart it is. */
function inOrderOfKeys<T>(run: (operation: Operation) => Promise<T>) {
  const last = new Map<string, Promise<T>>()
  return (operation: Operation): Promise<T> => {
    const key = JSON.stringify([operation.bucket, operation.key])
    const before = last.get(key)
    const result = before === undefined ? run(operation) : before.then(() => run(operation))
    last.set(key, result)
    return result
  }
}

/**
 * Begins them in order, some in each turn of the event loop, so that other requests get in between. Values that are
 * written lie in memory already; those that are read come there, and are waited for before more are asked for.
 */
async function runAll<T>(
  operations: readonly Operation[],
  run: (operation: Operation) => Promise<T>
): Promise<T[]> {
  const results: Promise<T>[] = []
  for (let from = 0; from < operations.length; from += startedPerTick) {
    const some = operations.slice(from, from + startedPerTick)
    const begun = some.map(run)
    results.push(...begun)
    await Promise.all([arrived.end(), ...begun.filter((_, i) => some[i]?.op === 'get')])
  }
  return Promise.all(results)
}
