import { createHash } from 'node:crypto'
import { readdirSync, readFileSync } from 'node:fs'
import { extname, join } from 'node:path'
import type { FastifyInstance } from 'fastify'

/** `deploy/bundle.ts` writes the page's files into this folder, beside the bundle of the server. */
const folder = join(import.meta.dirname, 'page')

const contentTypes = new Map([
  ['.html', 'text/html; charset=utf-8'],
  ['.js', 'text/javascript; charset=utf-8'],
  ['.css', 'text/css; charset=utf-8'],
  ['.svg', 'image/svg+xml']
])

/** Forbids inline code and all other origins. */
const policy = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "img-src 'self' data:",
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'"
].join('; ')

/** Serves the dashboard at `/` and its assets under `/dashboard/`. Files are read once. */
export function registerPageRoutes(app: FastifyInstance): void {
  for (const name of readdirSync(folder)) {
    const type = contentTypes.get(extname(name))
    if (type === undefined) continue
    const path = name === 'index.html' ? '/' : `/dashboard/${name}`
    const bytes = readFileSync(join(folder, name))
    const etag = `"${createHash('sha256').update(bytes).digest('hex').slice(0, 32)}"`
    app.get(path, { schema: { hide: true } }, (request, reply) => {
      reply.headers({
        'content-security-policy': policy,
        'x-content-type-options': 'nosniff',
        // With `no-referrer`, some browsers send `Origin: null`, which the node refuses.
        'referrer-policy': 'same-origin',
        'cache-control': 'no-cache',
        etag
      })
      if (request.headers['if-none-match'] === etag) return reply.code(304).send()
      return reply.type(type).send(bytes)
    })
  }
}
