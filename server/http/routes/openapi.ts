import fastifySwagger from '@fastify/swagger'
import { problems } from '../../../core/schema-parts.ts'
import type { App } from '../http-context.ts'
import { withReplicas } from '../schemas/data.ts'

const description =
  'A replicated key-value store. Any node serves any key. Every response has the headers Request-Id and X-Coordinator, and every error is a problem document (RFC 9457).'
const tags = [
  { name: 'data', description: 'Keys and their values' },
  { name: 'buckets', description: 'Properties that apply to all keys of a bucket' },
  { name: 'admin', description: 'Administration of a node' },
  { name: 'tokens', description: 'Who may do what' },
  { name: 'health', description: 'Probes and metrics' }
]
const token = {
  type: 'http',
  scheme: 'bearer',
  description:
    'Needed if the node has a root token. `x-role` is the least role of an operation: none, read, write or admin. `x-buckets` says what it asks of a token with bucket patterns: `path` needs a match with the bucket of the path, `all` refuses such a token, and `any` shows it only its own buckets.'
} as const

/** `/openapi.json`: describes the routes that are registered after this call. */
export async function registerOpenApi(
  app: App,
  version: string,
  replicaCount: () => number
): Promise<void> {
  // Any route may refuse a malformed request, or a body that it does not take.
  app.addHook('onRoute', (route) => {
    const tooLarge = route.schema?.body === undefined ? [] : (['value_too_large'] as const)
    const malformed = problems('bad_request', 'bad_parameter', 'bad_key', 'bad_body', ...tooLarge)
    route.schema = { ...route.schema, response: Object.assign(malformed, route.schema?.response) }
  })
  await app.register(fastifySwagger, {
    openapi: {
      openapi: '3.1.0',
      info: { title: 'Anneal', version, description },
      tags,
      components: { securitySchemes: { token } }
    },
    // The library marks every body as required, but two are optional.
    transformObject: (document) => {
      if (!('openapiObject' in document)) return document.swaggerObject
      const { paths = {} } = document.openapiObject
      for (const operation of [paths['/admin/repair']?.post, paths['/kv/{bucket}/{key}']?.put]) {
        Object.assign(operation?.requestBody ?? {}, { required: false })
      }
      return document.openapiObject
    }
  })
  app.get('/openapi.json', { schema: { hide: true } }, () =>
    withReplicas(app.swagger(), replicaCount())
  )
}
