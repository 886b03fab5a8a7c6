import fastifyCors from '@fastify/cors'
import type { App } from './http-context.ts'

/**
 * Lets the pages of the named origins read responses. It marks their preflights with `Access-Control-Allow-Methods`, and
 * `guardRoutes` answers these. A page sends its access token in a header, so cookies are not allowed.
 */
export async function allowOrigins(app: App, origins: readonly string[]): Promise<void> {
  if (origins.length === 0) return
  await app.register(fastifyCors, {
    origin: async (origin = '') => origins.includes(origin),
    methods: 'GET, HEAD, PUT, PATCH, POST, DELETE',
    // The names of the `X-Meta-*` headers cannot be listed.
    exposedHeaders: '*',
    maxAge: 600,
    preflightContinue: true,
    strictPreflight: false
  })
  // Errors and streams are written without the headers of Fastify's reply.
  app.addHook('onRequest', async (_request, reply) => {
    for (const [name, value = ''] of Object.entries(reply.getHeaders()))
      reply.raw.setHeader(name, value)
  })
}
