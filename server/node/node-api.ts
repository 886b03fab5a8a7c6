/** Builds the interfaces of `server/api` from the parts of a node. The front ends see nothing else of it. */

import { NodeAdmission } from '../admin/node-admission.ts'
import type { NodeEnvironment } from '../api/environment.ts'
import type { GatewayApi, StatisticsApi } from '../api/gateway-api.ts'
import type { Node } from './node.ts'

export function gatewayApiOf(node: Node): GatewayApi {
  const { auditLog, memory, cluster, peers, timers, lifecycle } = node
  const unreadiness = () => (lifecycle.servesData ? null : lifecycle.unreadiness || null)
  return {
    environment: environmentOf(node),
    auditLog,
    memory,
    admission: new NodeAdmission({ cluster, peers, timers, unreadiness }),
    statistics: statisticsOf(node)
  }
}

function environmentOf({ id, release, config, clock, timers, log }: Node): NodeEnvironment {
  return { nodeId: id, release, config, clock, timers, log }
}

function statisticsOf({ metrics, overview, foreground, cluster }: Node): StatisticsApi {
  const { usage } = metrics
  return {
    registry: metrics.registry,
    exposeGauges: (read) => metrics.expose(read),
    countResponse: (operation, status) => metrics.countResponse(operation, status),
    countProblem: (code) => metrics.countProblem(code),
    countBucketRequests: (bucket, count) =>
      usage.bucketRequests.add(bucket, count, cluster.buckets.get(bucket) !== undefined),
    countTokenRequests: (tokenName, count) => usage.tokenRequests.add(tokenName, count),
    countTokenRefusals: (tokenName, count) => usage.tokenRefusals.add(tokenName, count),
    countTokenBytes: (tokenName, bytes) => usage.tokenBytes.add(tokenName, bytes),
    observeLoad: (kind, durationMs, status) =>
      overview.load.observe(kind === 'read', durationMs, status),
    observeForeground: (durationMs) => foreground.observe(durationMs),
    observeKey: (kind, bucket, key) => overview.hotKeys.observe(bucket, key, kind === 'read'),
    addSlowRequest: (record) => overview.slowRequests.add(record)
  }
}
