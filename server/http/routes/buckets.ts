import { isDeepStrictEqual } from 'node:util'
import { hasBucket } from '../../cluster/access/grant.ts'
import type { BucketProperties } from '../../cluster/buckets/bucket-record.ts'
import { defaultProperties } from '../../cluster/cluster-state.ts'
import type { Node } from '../../node/node.ts'
import { changeBucket, resetBucket } from '../../requests/change-bucket.ts'
import { quorumOf } from '../kv/request-options.ts'
import type { App } from '../response.ts'
import { bucketSchemas } from '../schemas/buckets.ts'
import { bucketParams as params } from '../schemas/data.ts'

/** `/buckets`: bucket properties, which every node holds. */
export function registerBucketRoutes(app: App, node: Node): void {
  const { cluster } = node
  const { list, get, put, reset, body } = bucketSchemas

  app.get('/buckets', { schema: list }, ({ grant }) => ({
    buckets: [...cluster.buckets]
      .filter(([bucket]) => hasBucket(grant, bucket))
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .flatMap(([bucket, { properties }]) => (properties ? describe(bucket, properties) : []))
  }))

  app.get('/buckets/:bucket', { schema: { ...get, params } }, (request) => {
    const { bucket } = request.params
    node.data.checkName('bucket', bucket)
    return describe(bucket, cluster.propertiesOf(bucket))
  })

  app.put('/buckets/:bucket', { schema: { ...put, params, body } }, async (request) => {
    const { bucket } = request.params
    node.data.checkName('bucket', bucket)
    const { conflict, ttl, r, w } = request.body
    const properties = {
      conflict: conflict ?? 'siblings',
      ttlSeconds: ttl || null,
      r: quorumOf(r) ?? null,
      w: quorumOf(w) ?? null
    }
    Object.assign(request.audited, { subject: properties })
    await request.call.ticket.checkStillWanted()
    const isDefault = isDeepStrictEqual(properties, defaultProperties)
    await changeBucket(node, bucket, isDefault ? null : properties)
    return describe(bucket, properties)
  })

  app.delete('/buckets/:bucket', { schema: { ...reset, params } }, async (request, reply) => {
    const { bucket } = request.params
    node.data.checkName('bucket', bucket)
    await request.call.ticket.checkStillWanted()
    await resetBucket(node, bucket)
    return reply.code(204).send()
  })
}

function describe(bucket: string, { conflict, ttlSeconds, r, w }: BucketProperties) {
  return { bucket, conflict, ttl: ttlSeconds, r, w }
}
