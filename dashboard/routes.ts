import { hasAllBuckets } from '../server/cluster/access/grant.ts'
import { isRejection } from '../server/requests/gateway/authenticator.ts'
import type { ExtraRoutes } from '../server/http/http-server.ts'
import { visibleHistory } from '../server/status/history/history.ts'
import { DashboardState } from './dashboard-state.ts'
import { EventFeed } from './event-feed.ts'
import { eventResponses } from './event-schemas.ts'
import { registerPageRoutes } from './page-routes.ts'

/** Each listener holds a connection and receives an event every second. */
export const eventListenersMax = 32

/** Adds the dashboard's page and its event stream to a node's HTTP server. */
export const registerDashboard: ExtraRoutes = (app, http) => {
  const { node, admission, authenticator } = http
  const feed = new EventFeed({
    open: (publish) => {
      const state = new DashboardState(node, publish)
      return () => state.read()
    },
    isStopping: () => node.isStopping,
    listenersMax: eventListenersMax
  })
  app.addHook('preClose', async () => feed.close())
  const schema = {
    summary: 'Stream the state of the cluster as server-sent events',
    tags: ['admin'],
    response: eventResponses
  }
  app.get('/admin/events', { schema, exposeHeadRoute: false }, (request, reply) => {
    feed.checkRoom()
    // A hijacked reply skips the hook that normally does this.
    admission.releaseBody(request.raw)
    reply.hijack()
    reply.raw.writeHead(200, {
      'content-type': 'text/event-stream',
      'cache-control': 'no-store',
      'x-accel-buffering': 'no',
      'x-coordinator': node.id,
      'request-id': request.id
    })
    const seesAllBuckets = hasAllBuckets(request.grant)
    feed.add(reply.raw, {
      isAllowed: () => !isRejection(authenticator.identify(request.raw)),
      visible: (name, data) =>
        name === 'history' ? JSON.stringify(visibleHistory(JSON.parse(data), seesAllBuckets)) : data
    })
  })
  registerPageRoutes(app)
}
