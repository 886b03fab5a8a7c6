import assert from 'node:assert/strict'
import type { TestContext } from 'node:test'
import type { KeyView } from '../../../server/data/data-request.ts'
import { Gateway } from '../../../server/gateway/gateway.ts'
import { startHttpServer } from '../../../server/http/http-server.ts'
import { gatewayApiOf, nodeApiOf } from '../../../server/node/node-api.ts'
import { RequestMemory } from '../../../server/process/request-memory.ts'
import { systemClock, systemTimers } from '../../../server/process/system-ports.ts'
import { SimCluster } from '../../simulator/world/sim-cluster.ts'

/** A server in this process. `get` implements reads, and `clock` times the transfers. */
export async function serve(
  t: TestContext,
  maxInFlightBytes: number,
  get: () => Promise<KeyView>,
  clock = systemClock
) {
  const cluster = new SimCluster({ seed: 1, nodes: 1 })
  assert.ok(await cluster.start())
  const node = cluster.nodeAt(0)
  const limits = { ...node.config.limits, maxInFlightBytes }
  const config = { ...node.config, limits, node: { ...node.config.node, http: '127.0.0.1:0' } }
  const memory = new RequestMemory(config, clock, systemTimers)
  Object.assign(node, { config, memory })
  node.data.get = get
  const gateway = new Gateway(gatewayApiOf(node), 100)
  const server = await startHttpServer(nodeApiOf(node), gateway, { tls: null, supervisor: null })
  t.after(() => server.close(0))
  return { gateway, url: `http://${server.address}` }
}

export const nothing: KeyView = {
  state: 'none',
  siblings: [],
  context: null,
  etag: '',
  answered: 1,
  asked: 1,
  hinted: 0
}
