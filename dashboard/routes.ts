import { createHash } from 'node:crypto'
import { readdirSync, readFileSync } from 'node:fs'
import { extname, join } from 'node:path'
import type { FastifyInstance } from 'fastify'
import { type Grant, hasAllBuckets } from '../server/cluster/access/permissions.ts'
import { overloaded } from '../server/gateway/admission-ticket.ts'
import type { ExtraRoutes } from '../server/http/http-server.ts'
import { visibleHotKeys } from '../server/status/collect/hot-keys.ts'
import { limitedView } from '../server/status/describe-cluster.ts'
import { DashboardState } from './dashboard-state.ts'
import { EventFeed } from './event-feed.ts'
import { eventResponses } from './event-schemas.ts'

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

/** Adds the dashboard's page and its event stream to a node's HTTP server. */
export const registerDashboard: ExtraRoutes = (app, http) => {
  const { node, gateway } = http
  const feed = new EventFeed({
    open: (publish) => {
      const state = new DashboardState(node, publish)
      return () => state.read()
    },
    isStopping: () => node.isStopping
  })
  app.addHook('preClose', async () => feed.close())
  const schema = {
    summary: 'Stream the state of the cluster as server-sent events',
    tags: ['admin'],
    response: eventResponses
  }
  app.get('/admin/events', { schema, exposeHeadRoute: false }, (request, reply) => {
    const { call } = request
    feed.checkRunning()
    const stream = gateway.streams.hold(call.ticket.party)
    if (!call.isConnected || !stream.tryGrow(1)) {
      throw overloaded(`${gateway.streams.used} clients listen to its events`)
    }
    stream.waitForClient(() => reply.raw.destroy())
    reply.raw.once('close', () => stream.release())
    // A hijacked reply skips the hook that normally finishes the call.
    call.finish(200)
    reply.hijack()
    reply.raw.writeHead(200, {
      'content-type': 'text/event-stream',
      'cache-control': 'no-store',
      'x-accel-buffering': 'no',
      'x-coordinator': node.id,
      'request-id': request.id
    })
    feed.add(reply.raw, {
      isAllowed: () => call.ticket.reauthenticate() === null,
      visible: (name, data) => visibleEvent(name, data, request.grant)
    })
  })
  registerPageRoutes(app)
}

/** Returns the JSON of an event without what the client's access token may not see. */
function visibleEvent(name: string, data: string, grant: Grant): string {
  if (name === 'hotKeys') return JSON.stringify(visibleHotKeys(JSON.parse(data), grant))
  if (hasAllBuckets(grant)) return data
  if (name === 'nodes' || name === 'history')
    return JSON.stringify(limitedView[name](JSON.parse(data)))
  if (name !== 'summary') return data
  const summary = JSON.parse(data)
  return JSON.stringify({ ...summary, replicas: limitedView.replicas(summary.replicas) })
}

/** Serves the dashboard at `/` and its assets under `/dashboard/`. Files are read once. */
function registerPageRoutes(app: FastifyInstance): void {
  for (const name of readdirSync(folder)) {
    serve(app, name === 'index.html' ? '/' : `/dashboard/${name}`, join(folder, name))
  }
}

function serve(app: FastifyInstance, path: string, file: string): void {
  const type = contentTypes.get(extname(file))
  if (type === undefined) return
  const bytes = readFileSync(file)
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
