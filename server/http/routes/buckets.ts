import { isDeepStrictEqual } from 'node:util'
import type { TypeBoxTypeProvider } from '@fastify/type-provider-typebox'
import type { FastifyInstance } from 'fastify'
import type { BucketProperties, QuorumSpec } from '../../../ring/cluster-metadata.ts'
import { defaultProperties } from '../../cluster/cluster-state.ts'
import { replicationOf } from '../../config/replicas-setting.ts'
import type { Node } from '../../node/node.ts'
import { changeBucket } from '../../requests/change-bucket.ts'
import { replicaCount } from '../../requests/quorum.ts'
import { checkStillWanted } from '../readiness.ts'
import {
  bucketAnswers,
  bucketDeleteAnswers,
  bucketListAnswers,
  bucketPutAnswers
} from '../schemas/common.ts'
import { bucketBody, bucketParams } from '../schemas/data.ts'

/** `/buckets`: the properties of buckets, which every node holds. */
export function registerBucketRoutes(app: FastifyInstance, node: Node): void {
  const routes = app.withTypeProvider<TypeBoxTypeProvider>()
  const { cluster } = node

  const listSchema = {
    summary: 'Buckets with properties of their own',
    tags: ['buckets'],
    response: bucketListAnswers
  }
  routes.get('/buckets', { schema: listSchema }, () => ({
    buckets: [...cluster.metadata.buckets]
      .filter(([, { properties }]) => properties !== null)
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([bucket, { properties }]) => describe(bucket, properties))
  }))

  const getSchema = {
    summary: 'The properties of a bucket',
    tags: ['buckets'],
    params: bucketParams,
    response: bucketAnswers
  }
  routes.get('/buckets/:bucket', { schema: getSchema }, (request) => {
    const { bucket } = request.params
    node.data.checkName('bucket', bucket)
    return describe(bucket, cluster.propertiesOf(bucket))
  })

  const putSchema = {
    summary: 'Set the properties of a bucket',
    tags: ['buckets'],
    params: bucketParams,
    body: bucketBody(replicaCount(replicationOf(node.config.replication))),
    response: bucketPutAnswers
  }
  routes.put('/buckets/:bucket', { schema: putSchema }, async (request) => {
    const { bucket } = request.params
    node.data.checkName('bucket', bucket)
    const { conflict, ttl, r, w } = request.body
    const properties = {
      conflict: conflict ?? 'siblings',
      ttlSeconds: ttl || null,
      r: quorumOf(r),
      w: quorumOf(w)
    }
    await checkStillWanted(node, request.raw)
    // As if none had ever been set: then the bucket is not among those that have any.
    const isDefault = isDeepStrictEqual(properties, defaultProperties)
    await changeBucket(node, bucket, isDefault ? null : properties)
    return describe(bucket, properties)
  })

  const deleteSchema = {
    summary: 'Take the properties of a bucket back to the defaults',
    tags: ['buckets'],
    params: bucketParams,
    response: bucketDeleteAnswers
  }
  routes.delete('/buckets/:bucket', { schema: deleteSchema }, async (request, reply) => {
    const { bucket } = request.params
    node.data.checkName('bucket', bucket)
    await checkStillWanted(node, request.raw)
    if (cluster.metadata.buckets.get(bucket) !== undefined) await changeBucket(node, bucket, null)
    return reply.code(204).send()
  })
}

function describe(bucket: string, properties: BucketProperties | null) {
  const { conflict, ttlSeconds, r, w } = properties ?? {
    conflict: 'siblings',
    ttlSeconds: null,
    r: null,
    w: null
  }
  return { bucket, conflict, ttl: ttlSeconds, r, w }
}

/** A number may come as text. The schema has let through only what this understands. */
function quorumOf(value: string | number | null | undefined): QuorumSpec | null {
  if (value === undefined || value === null) return null
  return /^\d/.test(String(value)) ? Number(value) : (value as QuorumSpec)
}
