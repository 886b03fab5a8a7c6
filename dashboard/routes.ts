import { overloaded } from '../server/gateway/admission-ticket.ts'
import type { ExtraRoutes } from '../server/http/http-server.ts'
import { type DashboardEvent, pollDashboardState } from './dashboard-state.ts'
import { EventFeed } from './event-feed.ts'
import { eventResponses } from './event-schemas.ts'
import { registerPageRoutes } from './page-routes.ts'

/** Adds the dashboard's page and its event stream to a node's HTTP server. */
export const registerDashboard: ExtraRoutes = (
  app,
  { environment, gateway },
  { status, membership, health }
) => {
  const feed = new EventFeed<DashboardEvent>({
    open: (publish) => pollDashboardState({ environment, status, membership }, publish),
    isStopping: () => health.isStopping()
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
      'x-coordinator': environment.nodeId,
      'request-id': request.id
    })
    feed.add(reply.raw, {
      isAllowed: () => call.ticket.reauthenticate() === null,
      visible: (event) => event.visibleTo(request.grant)
    })
  })
  registerPageRoutes(app)
}
