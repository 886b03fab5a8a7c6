/** Refuses the conditional headers that a route would ignore, or could not keep. */
import type { IncomingHttpHeaders } from 'node:http'
import { badParameter } from '../../core/errors.ts'
import { atomicPath } from './schemas/atomic.ts'
import { keyPath } from './schemas/keys.ts'

const adviceByUrl = new Map([
  [atomicPath, 'move it into the checks of the body'],
  ['/kv/batch', 'give each operation its own ifMatch, ifNoneMatch or context']
])

/**
 * Returns the check of a route's headers. A read may ignore `If-None-Match`, `If-Modified-Since` and `If-Range`, because its
 * whole response is then still right. Errors of the check: `bad_parameter`.
 */
export function conditionsCheckOf(
  method: string,
  url: string
): (headers: IncomingHttpHeaders) => void {
  const isRead = method === 'GET' || method === 'HEAD'
  const isKey = url.startsWith(keyPath)
  const ofWrites = isKey ? [] : ['If-None-Match', 'Causal-Context']
  const unkept = [
    ...(isKey ? [] : ['If-Match']),
    ...(isRead ? [] : [...ofWrites, 'If-Modified-Since', 'If-Range'])
  ].map((name) => ({ name, field: name.toLowerCase() }))
  const advice = adviceByUrl.get(url) ?? 'leave the header out'
  return (headers) => {
    // RFC 9110, 13.1.4: If-Match takes the place of the date.
    if (headers['if-unmodified-since'] !== undefined && headers['if-match'] === undefined) {
      const message =
        'If-Unmodified-Since cannot tell two writes of one second apart, so nothing was done: send the ETag of a key in If-Match'
      throw badParameter('If-Unmodified-Since', message)
    }
    for (const { name, field } of unkept) {
      if (headers[field] !== undefined)
        throw badParameter(name, `this call cannot keep ${name}, so nothing was done: ${advice}`)
    }
  }
}
