import { totalLength } from '../../../core/bytes.ts'
import { AnnealError, badBody, type ErrorCode } from '../../../core/errors.ts'
import { optionalIsoTime } from '../../../core/wording.ts'
import { parseOperations } from '../../../storage/documents/patch.ts'
import type { KeyView, WriteReceipt, WriteRequest } from '../../data/data-request.ts'
import { joinBatch, requestsPerTick } from '../../gateway/tick-batching.ts'
import type { Node } from '../../node/node.ts'
import type { HttpCall } from '../http-call.ts'
import type { App, HttpContext } from '../http-context.ts'
import { decodeValue, siblingOfJson } from '../kv/json-values.ts'
import { readResult } from '../kv/read-result.ts'
import { optionsOf } from '../kv/request-options.ts'
import { defaultContentType, jsonWithList } from '../kv/value-formats.ts'
import { problemOf, withApplied } from '../problem.ts'
import { type BatchOperation, batchSchema } from '../schemas/batch.ts'

interface OperationResult {
  readonly status: number
  readonly code?: ErrorCode | undefined
  readonly json: Buffer[]
}

/** `POST /kv/batch`: many operations in one request, each with its own result. Not atomic. */
export function registerBatchRoute(app: App, { node, gateway }: HttpContext): void {
  // A batch that takes more of the limit might never be admitted.
  const partsMax = Math.min(requestsPerTick, node.config.limits.maxInFlightRequests / 4)
  const config = { countParts: (body: unknown) => countParts(body, partsMax) }
  const route = { schema: batchSchema, config }
  app.post('/kv/batch', route, async ({ query, body, call }, reply) => {
    const { ticket } = call
    // The request has paid for one operation when it began.
    ticket.charge(Math.max(1, body.ops.length), 1)
    const options = { ...optionsOf(call, query), stillWanted: () => ticket.checkStillWanted() }
    let noRoom: unknown = null
    /** Counts the bytes of a result. Once a result did not fit, every call throws. */
    const hold = (bytes: number) => {
      if (noRoom !== null) throw noRoom
      try {
        call.growResponse(bytes)
      } catch (thrown) {
        noRoom = thrown
        throw thrown
      }
    }
    let isAudited = false
    const runIfAllowed = (operation: BatchOperation) => {
      const refusal = ticket.refusal(operation.op === 'get' ? 'read' : 'write', operation.bucket)
      // If the operations shared the memory of the request, all of them could overdraw the limit at once.
      const memory = gateway.memory.hold(ticket.party)
      if (refusal === null) {
        gateway.countBucket(operation.bucket.toWellFormed())
        return runOne(node, operation, { ...options, memory }, hold)
      }
      if (!isAudited) gateway.audit.refusal(call, ticket.tokenName, refusal)
      isAudited = true
      return resultOf(problemOf(withApplied(refusal)))
    }
    const results = await runAll(node, call, body.ops, async (operation) => {
      const { status, code, json } = await runIfAllowed(operation)
      if (ticket.hasParts && operation.op !== 'set') ticket.finishPart(operation.op, status)
      if (ticket.hasParts && code !== undefined) node.metrics.countProblem(code)
      return json
    })
    const parts = jsonWithList({ atomic: false }, 'results', results)
    return reply.type('application/json; charset=utf-8').send(Buffer.concat(parts))
  })
}

/**
 * Returns the number of operations if all of them start at once and exist as requests of their own, and otherwise null. Each
 * then has the cost and the latency of such a request. Clients combine their calls into these batches (decision 0082).
 */
function countParts(body: unknown, partsMax: number): number | null {
  const { ops } = Object(body)
  if (!Array.isArray(ops) || ops.length === 0 || ops.length > partsMax) return null
  const singles = ops.map((operation) => Object(operation)).filter(({ op }) => op !== 'set')
  return new Set(singles.map(keyOf)).size === ops.length ? ops.length : null
}

function keyOf({ bucket, key }: BatchOperation): string {
  return JSON.stringify([bucket, key])
}

/**
 * Starts a few operations per tick, so that other requests get in between. Operations on the same key run in order.
 * Reads are awaited before more operations start, because their values take memory. Every operation on a document reads it.
 */
async function runAll(
  node: Node,
  { ticket }: HttpCall,
  operations: readonly BatchOperation[],
  run: (operation: BatchOperation) => Promise<Buffer[]>
): Promise<Buffer[][]> {
  const results: Promise<Buffer[]>[] = []
  const lastByKey = new Map<string, Promise<Buffer[]>>()
  for (let from = 0; from < operations.length; from += requestsPerTick) {
    const reads: Promise<Buffer[]>[] = []
    for (const operation of operations.slice(from, from + requestsPerTick)) {
      const key = keyOf(operation)
      const result = lastByKey.get(key)?.then(() => run(operation)) ?? run(operation)
      lastByKey.set(key, result)
      results.push(result)
      const isDocument = node.cluster.generationOf(operation.bucket).type === 'crdt'
      if (operation.op === 'get' || isDocument) reads.push(result)
    }
    if (from + requestsPerTick >= operations.length) break
    await Promise.all([joinBatch(ticket.party, 1), ...reads])
    // The remaining operations are refused if the access token has ended.
    ticket.reauthenticate()
  }
  return Promise.all(results)
}

/** Runs one operation. An applied write is never reported as refused, even if `hold` throws. */
async function runOne(
  node: Node,
  operation: BatchOperation,
  shared: WriteRequest,
  hold: (bytes: number) => void
): Promise<OperationResult> {
  const { op, ifMatch, ifNoneMatch } = operation
  const conditions = (ifMatch ?? ifNoneMatch) === undefined ? undefined : { ifMatch, ifNoneMatch }
  const options = {
    ...shared,
    conditions,
    context: operation.context || undefined,
    asState: operation.state
  }
  node.overview.hotKeys.observe(operation.bucket, operation.key, op === 'get')
  const isCommand = op === 'increment' || op === 'touch'
  try {
    if (operation.by !== undefined && op !== 'increment')
      throw badBody(`a ${op} takes no by: use an increment`)
    if (isCommand) return resultOf(await incrementOrTouch(node, operation, options))
    if (op === 'set') return resultOf(await set(node, operation, shared))
    if (op === 'patch') return await patch(node, operation, options, hold)
    if (op !== 'get') return resultOf(await write(node, operation, options))
    if (conditions !== undefined) throw badBody('a get takes no ifMatch or ifNoneMatch')
    // `hold(0)` throws if the response is already full or the client has disconnected.
    hold(0)
    const view = await node.data.get(operation.bucket, operation.key, options)
    hold(0)
    const result = resultOfView(view)
    hold(totalLength(result.json))
    return result
  } catch (thrown) {
    const error = AnnealError.from(thrown)
    const isConsistent =
      isCommand || node.cluster.generationOf(operation.bucket).type === 'consistent'
    return resultOf(problemOf(isConsistent ? withApplied(error) : error))
  }
}

async function write(node: Node, operation: BatchOperation, options: WriteRequest) {
  const { op, bucket, key, value, contentType = defaultContentType, ttl } = operation
  if (
    (operation.siblings ?? operation.ifPresent ?? operation.copies ?? operation.type) !== undefined
  ) {
    throw badBody(`a ${op} takes no siblings, ifPresent, copies or type: use a set`)
  }
  if (operation.ops !== undefined) throw badBody(`a ${op} takes no ops: use a patch`)
  if (op === 'delete')
    return { ...writeResult(await node.data.delete(bucket, key, options)), expires: undefined }
  if (value === undefined) throw badBody('a put needs a value, in base64')
  const ttlSeconds = ttl ?? undefined
  const put = { ...options, value: decodeValue(value, 'a put'), contentType, meta: [], ttlSeconds }
  return writeResult(await node.data.put(bucket, key, put))
}

async function incrementOrTouch(node: Node, operation: BatchOperation, options: WriteRequest) {
  checkFields(operation, ['by', 'ttl', 'ifMatch', 'ifNoneMatch'])
  const { op, bucket, key, by, ttl } = operation
  const request = { ...options, ttlSeconds: ttl ?? undefined }
  if (op === 'touch') return writeResult(await node.data.touch(bucket, key, request))
  const receipt = await node.data.increment(bucket, key, { ...request, by: BigInt(by ?? 1) })
  return {
    ...writeResult(receipt),
    status: 200,
    contentType: 'text/plain',
    value: btoa(String(receipt.value))
  }
}

function writeResult({ context, etag, revision, expiresAtMs }: WriteReceipt) {
  return {
    status: 204,
    context: context || null,
    etag,
    revision: revision?.toString(),
    expires: optionalIsoTime(expiresAtMs)
  }
}

/** Refuses a field that the operation would ignore. Errors: `bad_body`. */
function checkFields(operation: BatchOperation, own: readonly (keyof BatchOperation)[]): void {
  const allowed: readonly string[] = ['op', 'bucket', 'key', ...own]
  const stray = Object.keys(operation).find((field) => !allowed.includes(field))
  if (stray !== undefined)
    throw badBody(`the operation ${operation.op} takes no ${stray}: leave it out`)
}

/** Returns the document like a get, or only the receipt if the response has no room for it. */
async function patch(
  node: Node,
  operation: BatchOperation,
  options: WriteRequest,
  hold: (bytes: number) => void
) {
  checkFields(operation, ['ops', 'ttl', 'context', 'ifMatch', 'ifNoneMatch'])
  const { bucket, key, ops, ttl } = operation
  const request = { ...options, operations: parseOperations(ops), ttlSeconds: ttl ?? undefined }
  const { view, context, etag } = await node.data.patch(bucket, key, request)
  const receipt = resultOf({ status: 204, context, etag })
  if (view?.state !== 'found') return receipt
  const result = resultOfView(view)
  try {
    hold(totalLength(result.json))
    return result
  } catch {
    return receipt
  }
}

async function set(node: Node, operation: BatchOperation, options: WriteRequest) {
  const {
    op: _,
    bucket,
    key,
    siblings = [],
    ifPresent = 'replace',
    copies,
    type,
    ...others
  } = operation
  if (siblings.length === 0 || Object.keys(others).length > 0) {
    throw badBody(
      'a set needs at least one sibling, and takes no field but bucket, key, siblings, ifPresent, copies and type'
    )
  }
  const request = { ...options, siblings: siblings.map(siblingOfJson), ifPresent, copies, type }
  return { status: 200, ...(await node.data.set(bucket, key, request)) }
}

function resultOfView(view: KeyView): OperationResult {
  const json = readResult(view)
  const { length } = view.siblings
  if (length === 0) return { status: 404, code: 'not_found', json }
  return { status: length === 1 ? 200 : 300, json }
}

function resultOf<T extends Omit<OperationResult, 'json'>>(fields: T): OperationResult {
  return { status: fields.status, code: fields.code, json: [Buffer.from(JSON.stringify(fields))] }
}
