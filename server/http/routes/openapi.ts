import fastifySwagger from '@fastify/swagger'
import { quorumText, replicasCeiling } from '../../../api/data.ts'
import { replicaCount } from '../../../ring/replication.ts'
import type { Node } from '../../node/node.ts'
import type { App } from '../response.ts'

const description =
  'A replicated key-value store. Any node serves any key. Every response has the headers Request-Id and X-Coordinator, and every error is a problem document (RFC 9457).'
const tags = [
  { name: 'data', description: 'Keys and their values' },
  { name: 'buckets', description: 'Properties that apply to all keys of a bucket' },
  { name: 'admin', description: 'Administration of a node' },
  { name: 'health', description: 'Probes and metrics' }
]

/** `/openapi.json`: describes the routes that are registered after this call. */
export async function registerOpenApi(app: App, node: Node): Promise<void> {
  const version = node.release
  await app.register(fastifySwagger, {
    openapi: { openapi: '3.1.0', info: { title: 'Anneal', version, description }, tags },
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
  app.get('/openapi.json', { schema: { hide: true } }, (_request, reply) =>
    reply.type('application/json').send(JSON.stringify(app.swagger(), withCurrentQuorums(node)))
  )
}

/** Narrows the quorums in the document to the number of replicas, which can change while the node runs. */
function withCurrentQuorums({ config, cluster }: Node) {
  const replicas = replicaCount(cluster.ring.replication)
  const { pattern } = quorumText(replicasCeiling(config))
  return (_name: string, value: { title?: string } | string | null) => {
    if (value === pattern) return quorumText(replicas).pattern
    return typeof value === 'object' && value?.title === 'Replicas'
      ? { ...value, maximum: replicas }
      : value
  }
}
