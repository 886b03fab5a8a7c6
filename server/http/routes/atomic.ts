import { totalLength } from '../../../core/bytes.ts'
import { badBody } from '../../../core/errors.ts'
import type { AtomicApi, AtomicPart } from '../../api/data-api.ts'
import type { Conditions } from '../../data/conditions.ts'
import type { App } from '../http-context.ts'
import { idempotencyKeyOf } from '../kv/idempotency-key.ts'
import { decodeValue } from '../kv/json-values.ts'
import { metaOfJson } from '../kv/meta-headers.ts'
import { readResult } from '../kv/read-result.ts'
import { optionsOf } from '../kv/request-options.ts'
import { defaultContentType, jsonWithList } from '../kv/value-formats.ts'
import { sendCommandError } from '../problem.ts'
import { type AtomicBody, atomicPath, atomicSchema } from '../schemas/atomic.ts'

type Operation = NonNullable<AtomicBody['ops']>[number]

/** `POST /atomic/{bucket}`: checks and writes several keys, all or nothing, or reads them. A call without `ops` needs only the role `read`. */
export function registerAtomicRoute(app: App, atomic: AtomicApi): void {
  app.post(
    atomicPath,
    {
      schema: atomicSchema,
      errorHandler: (thrown, _request, reply) => sendCommandError(reply, thrown)
    },
    async ({ params: { bucket }, query, body, call }, reply) => {
      const { ticket, request, http } = call
      const refusal = body.ops?.length ? ticket.authorize('write', bucket) : null
      if (refusal !== null) throw refusal
      if (body.gets !== undefined) {
        const keys = getsOf(body.gets, body)
        ticket.charge(keys.length, 1)
        for (const key of keys) http.gateway.statistics.observeKey('read', bucket, key)
        const results = (await atomic.read(bucket, keys, optionsOf(call, query))).map((view) =>
          readResult(view)
        )
        call.growResponse(totalLength(results.flat()))
        const json = jsonWithList({}, 'results', results)
        return reply.type('application/json; charset=utf-8').send(Buffer.concat(json))
      }
      const parts = partsOf(body)
      // The request has paid for one key when it began.
      ticket.charge(parts.size, 1)
      for (const [key, { write }] of parts)
        http.gateway.statistics.observeKey(write === undefined ? 'read' : 'write', bucket, key)
      const idempotencyKey = idempotencyKeyOf(call, request.headers['idempotency-key']?.toString())
      await atomic.write(bucket, parts, { ...optionsOf(call, query), idempotencyKey })
      return { committed: true } as const
    }
  )
}

/** Errors: `bad_body`. */
function getsOf(gets: readonly string[], { checks = [], ops = [] }: AtomicBody): readonly string[] {
  if (checks.length + ops.length > 0)
    throw badBody(
      'a call with gets takes no checks and no ops: read first, and then check the ETags in a second call'
    )
  if (gets.length === 0) throw badBody('gets needs at least one key')
  return gets
}

/** Joins the check and the operation of each key. Errors: `bad_body`. */
function partsOf({ checks = [], ops = [] }: AtomicBody): Map<string, AtomicPart> {
  const parts = new Map<string, AtomicPart>()
  const addCheck = (key: string, conditions: Conditions) => {
    if (conditions.ifMatch?.trim() === '' || conditions.ifNoneMatch?.trim() === '')
      throw badBody(`the check of the key ${quoted(key)} is empty: give it an ETag, or "*"`)
    if (parts.get(key)?.conditions !== undefined)
      throw badBody(`the key ${quoted(key)} is checked twice: give it one check`)
    parts.set(key, { ...parts.get(key), conditions })
  }
  for (const { key, ifMatch, ifNoneMatch } of checks) {
    if (ifMatch === undefined && ifNoneMatch === undefined)
      throw badBody(`the check of the key ${quoted(key)} needs ifMatch or ifNoneMatch`)
    addCheck(key, { ifMatch, ifNoneMatch })
  }
  for (const operation of ops) {
    const { key, ifMatch, ifNoneMatch } = operation
    if (parts.get(key)?.write !== undefined)
      throw badBody(`the key ${quoted(key)} is written twice: give it one operation`)
    parts.set(key, { ...parts.get(key), write: writeOf(operation) })
    if (ifMatch !== undefined || ifNoneMatch !== undefined) addCheck(key, { ifMatch, ifNoneMatch })
  }
  if (parts.size === 0) throw badBody('an atomic write needs at least one check or operation')
  return parts
}

function writeOf({
  op,
  key,
  value,
  contentType,
  ttl,
  keepTtl,
  meta
}: Operation): AtomicPart['write'] {
  if (op === 'delete') {
    if ([value, contentType, ttl, keepTtl, meta].every((field) => field === undefined)) return null
    throw badBody(`the delete of the key ${quoted(key)} takes no value, contentType or ttl`)
  }
  if (value === undefined)
    throw badBody(`the put of the key ${quoted(key)} needs a value, in base64`)
  return {
    value: decodeValue(value, `the key ${quoted(key)}`),
    contentType: contentType ?? defaultContentType,
    ttlSeconds: ttl ?? undefined,
    keepsExpiry: keepTtl,
    meta: meta && metaOfJson(meta)
  }
}

/** The length of the key has not been checked yet. */
function quoted(key: string): string {
  return JSON.stringify(key.slice(0, 64))
}
