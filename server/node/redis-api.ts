/** Builds what the Redis listener sees of a node. */

import { increaseCount } from '../../core/maps.ts'
import { keysAfter, keysWithPrefix } from '../../storage/rows/key-index.ts'
import { keyOf } from '../../storage/rows/object-key.ts'
import type { ConsistentBucketsApi, RedisApi } from '../api/redis-api.ts'
import { ComputedWrites } from '../atomic/computed-writes.ts'
import { changeBucket, flushBuckets } from '../data/change-bucket.ts'
import { lackingIn } from '../status/assess/replicas.ts'
import type { Node } from './node.ts'

/** Separates the hashes of Redis cursors from those of other cursors. */
const cursorScope = Buffer.from('redis')

export function redisApiOf(node: Node): RedisApi {
  const { lifecycle, cluster, requests, tls } = node
  return {
    buckets: consistentBucketsOf(node),
    sharedTables: requests.sharedTables,
    node: {
      servesData: () => lifecycle.servesData,
      uptimeMs: () => lifecycle.uptimeMs,
      otherMemberCount: () => cluster.others.length,
      noteTransactionAcrossKeys: () => void node.overview.transactionsAcrossKeys++,
      transactionsAcrossKeys: () => node.overview.transactionsAcrossKeys,
      countRefusal: (reason) => increaseCount(node.overview.redisRefusals, reason),
      refusals: () => node.overview.redisRefusals,
      hashPosition: (position) => node.keys.cursor(cursorScope, position)
    },
    tls: tls.http
  }
}

function consistentBucketsOf(node: Node): ConsistentBucketsApi {
  const { cluster, config, data, overview, requests } = node
  const { commands, listings, quotas, tenants } = requests
  const computedWrites = new ComputedWrites(node.atomic)
  const listingMs = config.http.defaultTimeoutMs
  return {
    typeOf: (bucket) => cluster.propertiesOf(bucket).type,
    generationOf: (bucket) => cluster.generationOf(bucket).number,
    makeConsistent: (bucket) => changeBucket(node, bucket, { type: 'consistent' }),
    empty: (buckets) => flushBuckets(node, buckets),
    acrossGenerations: (bucket, access, request, attempt) =>
      data.acrossGenerations(bucket, access, request, attempt),
    run: (bucket, key, command, request) =>
      commands.run(keyOf(data.checkBucket(bucket), key), command, request),
    compute: (bucket, computation, request) =>
      computedWrites.run(data.checkBucket(bucket), computation, request),
    async listKeys(bucket, { prefix, after, limit, trace }) {
      const whole = keysWithPrefix(data.checkBucket(bucket), prefix)
      const isFirstPage = after === null || after.compare(whole.start) < 0
      const { entries, last, examined } = await listings.page({
        range: isFirstPage ? whole : keysAfter(whole, after),
        limit,
        trace,
        withDead: false,
        r: 'quorum',
        sloppy: false,
        timeoutMs: listingMs
      })
      return { keys: entries.map(({ key }) => key), last, examined }
    },
    hasKeys: (bucket) =>
      listings.hasLiveKey(data.checkBucket(bucket), {
        r: 'quorum',
        sloppy: false,
        timeoutMs: listingMs,
        searchMs: listingMs
      }),
    async sizes(names, replicas) {
      const isLacking =
        replicas === 'complete' ? lackingIn((await overview.collect()).map) : () => false
      return (await requests.bucketSizes(names, isLacking)).sizes
    },
    noteWrite: (bucket) => quotas.noteWrite(bucket),
    checkNotNew: (grant, bucket) => tenants.checkNotNew(grant, bucket, listingMs),
    observeKey: (access, bucket, key, toBytes) =>
      overview.hotKeys.observe(bucket, key, access === 'read', toBytes)
  }
}
