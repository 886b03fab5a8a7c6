import { AnnealError, messageOf } from '../../../core/errors.ts'
import { hasTooManyValues } from '../../../core/json.ts'
import { parseOperations } from '../../../storage/documents/patch.ts'
import { ttlSecondsMax } from '../../cluster/buckets/bucket-record.ts'
import type { PatchRequest } from '../../data/data-request.ts'
import type { HttpCall } from '../http-call.ts'
import { type DataQuery, writeRequestOf } from './request-options.ts'

const jsonValuesMax = 100_000
const utf8 = new TextDecoder('utf-8', { fatal: true })

/** Reads a patch from its request. The body is JSON, whatever its content type says. Errors: `bad_body`. */
export function patchRequestOf(call: HttpCall, query: DataQuery, body: Uint8Array): PatchRequest {
  const { ops, ttl = query.ttl, ...others } = parseObject(body)
  if (Object.keys(others).length > 0) {
    throw new AnnealError('bad_body', 'a patch has only the fields ops and ttl')
  }
  const isSeconds = typeof ttl === 'number' && Number.isInteger(ttl)
  if (ttl !== undefined && !(isSeconds && ttl >= 0 && ttl <= ttlSecondsMax)) {
    throw new AnnealError('bad_body', `ttl must be a number of seconds from 0 to ${ttlSecondsMax}`)
  }
  return {
    ...writeRequestOf(call, query),
    operations: parseOperations(ops),
    ttlSeconds: isSeconds ? ttl : undefined
  }
}

function parseObject(body: Uint8Array): Readonly<Record<string, unknown>> {
  if (hasTooManyValues(body, jsonValuesMax)) {
    throw new AnnealError('bad_body', `the body has more than ${jsonValuesMax} JSON values`)
  }
  let parsed: unknown
  try {
    parsed = JSON.parse(utf8.decode(body))
  } catch (thrown) {
    throw new AnnealError('bad_body', `the body is not JSON: ${messageOf(thrown).slice(0, 200)}`)
  }
  if (typeof parsed === 'object' && parsed !== null && !Array.isArray(parsed)) return { ...parsed }
  throw new AnnealError('bad_body', 'the body must be a JSON object with the list ops')
}
