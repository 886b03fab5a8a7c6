import type { FastifyInstance } from 'fastify'
import { AnnealError } from '../../../core/errors.ts'

const shownCharactersMax = 200

/** Refuses a request that matches no route, before its body is read: 405 if the path exists, otherwise 404. */
export function refuseUnknownRoutes(app: FastifyInstance): void {
  app.addHook('onRequest', (request, reply, done) => {
    const { method } = request
    // With CORS, a route for preflights matches every path. They have been answered by now.
    if (!request.is404 && method !== 'OPTIONS') return done()
    const [path = ''] = request.url.split('?')
    const shown = path.length <= shownCharactersMax ? path : `${path.slice(0, shownCharactersMax)}…`
    // An exact match wins: `/admin/repair/pause` is not the repair with the id "pause".
    const routes = app.supportedMethods.flatMap((method) => {
      const route = app.findRoute({ method, url: path })
      return route === null || method === 'OPTIONS'
        ? []
        : { method, isExact: Object.keys(route.params).length === 0 }
    })
    const exact = routes.filter(({ isExact }) => isExact)
    const found = exact.length > 0 ? exact : routes
    if (found.length === 0) {
      const detail = `there is no ${method} ${shown}: GET /openapi.json lists the routes; write a slash in a bucket or key as %2F`
      return done(new AnnealError('no_such_route', detail))
    }
    const allow = found
      .map((route) => route.method)
      .sort()
      .join(', ')
    reply.raw.setHeader('allow', allow)
    const advice = /^\/kv\/(?!batch$)[^/]+$/.test(path)
      ? `a path needs a bucket and a key, as in ${shown}/my-key; GET lists the keys of the bucket`
      : `use ${allow}`
    done(new AnnealError('method_not_allowed', `${shown} does not take ${method}: ${advice}`))
  })
}
