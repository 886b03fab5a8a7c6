import type { FastifyInstance, FastifyRequest } from 'fastify'
import { AnnealError } from '../../core/errors.ts'

/** A parsed item takes up to twenty times the memory of its text, so the size of a body does not bound the heap. */
const itemsMax = 200_000
/** A body within these limits is cheap enough to be parsed before its request is admitted. */
const small = { bytesMax: 256 * 1024, itemsMax: 1000 }

// A lenient decoder would map different invalid keys to the same text.
const utf8 = new TextDecoder('utf-8', { fatal: true })

/** Parses every body but a key's as JSON, since many clients send no content type, or that of a form. */
export function parseJsonBodies(app: FastifyInstance, maxValueBytes: number): void {
  // The largest value in base64, plus 1 MiB.
  const bytesMax = Math.ceil((maxValueBytes * 4) / 3) + 1024 * 1024
  app.removeAllContentTypeParsers()
  app.addContentTypeParser('*', async (request: FastifyRequest) => {
    const { call, routeOptions } = request
    const { countParts, startsInHandler } = routeOptions.config
    if (startsInHandler) return undefined
    const body = await call.readBody(bytesMax)
    const isSmall = body.length <= small.bytesMax
    if (countParts !== undefined && isSmall && !hasMoreItems(body, small.itemsMax)) {
      const json = parseJson(request, body)
      await call.start(body.length, countParts(json))
      return json
    }
    // Parsing takes time and memory, so the request is admitted first.
    await call.start(body.length)
    return parseJson(request, body)
  })
}

function parseJson({ headers }: FastifyRequest, body: Buffer): unknown {
  if (body.length === 0) return undefined
  const isDeclared = /^application\/json\s*(;|$)/i.test(headers['content-type'] ?? '')
  if (hasMoreItems(body, itemsMax))
    throw new AnnealError('bad_body', `the body has more than ${itemsMax} JSON items: split it`)
  try {
    return JSON.parse(utf8.decode(body))
  } catch (thrown) {
    const reason = AnnealError.from(thrown).message
    const advice = isDeclared ? '' : '; send it with Content-Type: application/json'
    throw new AnnealError('bad_body', `the body is not JSON: ${reason}${advice}`)
  }
}

/** Counts commas and opening brackets, also within strings. Base64 has none. */
function hasMoreItems(body: Buffer, limit: number): boolean {
  if (body.length <= limit) return false
  let count = 0
  for (const mark of Buffer.from(',[{')) {
    for (let at = body.indexOf(mark); at >= 0; at = body.indexOf(mark, at + 1)) {
      if (++count > limit) return true
    }
  }
  return false
}
