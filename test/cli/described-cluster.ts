import type { TestContext } from 'node:test'
import type { RingOptions } from '../../ring/ring.ts'
import type { ClusterView } from '../../server/status/cluster-view.ts'
import { describeCluster } from '../../server/status/describe-cluster.ts'
import { type FakeNode, fakeView } from '../server/status/fake-view.ts'
import { sendJson, startFakeNode } from './fake-node.ts'

/** Starts the only node of a cluster that can be reached from outside. */
export function startDescribedCluster(
  t: TestContext,
  nodes: readonly FakeNode[],
  more: Partial<ClusterView> = {},
  shape?: RingOptions
) {
  // On a busy machine, describing a large cluster takes longer than the command waits for a response.
  const { overview } = describeCluster(fakeView(nodes, more, shape))
  return startFakeNode(t, (_, response) =>
    sendJson(response, 200, {
      node: { id: 'n1', version: '1.0.0', state: 'ready', uptimeSeconds: 61 },
      cluster: { name: 'c', epoch: 'e1', members: [] },
      overview
    })
  )
}
