import type { FastifyInstance, FastifyRequest } from 'fastify'
import { AnnealError } from '../../core/errors.ts'

export const jsonOnly = 'the body must be JSON: send it with Content-Type: application/json'

// A lenient decoder would map different invalid keys to the same text.
const utf8 = new TextDecoder('utf-8', { fatal: true })

/**
 * Parses every body as JSON, since many clients send no content type, or that of a form. A browser, recognised by
 * `Origin`, must declare JSON: a page can send the other types across sites without a preflight.
 */
export function parseJsonBodies(app: FastifyInstance): void {
  app.removeAllContentTypeParsers()
  app.addContentTypeParser('*', { parseAs: 'buffer' }, parseJson)
}

async function parseJson({ headers }: FastifyRequest, body: Buffer): Promise<unknown> {
  if (body.length === 0) return undefined
  const isDeclared = /^application\/json\s*(;|$)/i.test(headers['content-type'] ?? '')
  if (!isDeclared && headers.origin !== undefined) throw new AnnealError('bad_body', jsonOnly)
  try {
    return JSON.parse(utf8.decode(body))
  } catch (thrown) {
    const reason = AnnealError.from(thrown).message
    const advice = isDeclared ? '' : '; send it with Content-Type: application/json'
    throw new AnnealError('bad_body', `the body is not JSON: ${reason}${advice}`)
  }
}

/** Leaves bodies as bytes. Fastify refuses a malformed `Content-Type`, so the header is hidden while it parses. */
export function keepBodiesAsBytes(app: FastifyInstance): void {
  app.removeAllContentTypeParsers()
  app.addContentTypeParser('*', { parseAs: 'buffer' }, (_request, body, done) => done(null, body))
  app.addHook('onRequest', (request, _reply, done) => {
    // This overrides the header for Fastify only. `request.raw` keeps the original.
    if ('content-type' in request.headers) request.headers = { 'content-type': undefined }
    done()
  })
}
