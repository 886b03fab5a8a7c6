import { treeFanOut } from '../../../core/limits.ts'
import { decodeDeltas, encodeDeltas } from '../columns.ts'
import { check } from '../messages.ts'
import { batches } from '../session-worker.ts'
import { childDigests, differingChildren, type Trees } from '../tree-nodes.ts'
import { inLanes, type SessionContext } from './session-context.ts'

/** The most tree nodes in one request. Their digests take 64 KiB. */
const nodesPerRequest = 682

const parentOf = (node: number) => Math.floor(node / treeFanOut)

/**
 * Returns the differing leaves of trees whose roots differ. `digests` is the responder's level 1. Each request carries
 * level 2 and its response carries the leaves, so one round trip descends two levels.
 */
export async function descend(context: SessionContext, trees: Trees, digests: Uint8Array) {
  const { worker } = context
  const roots = { trees, level: 0, nodes: [...trees.keys()] } as const
  const requests = batches(await differingChildren(roots, digests, worker), nodesPerRequest)
  const leaves: number[][] = []
  await inLanes(requests, async (nodes) => {
    const ours = await childDigests({ trees, level: 1, nodes }, worker)
    const response = await context.request(
      { case: 'descend', value: { nodeDeltas: encodeDeltas(nodes), childDigests: ours } },
      nodes.map(parentOf)
    )
    if (response === null) return
    const below = { trees, level: 2, nodes: decodeDeltas(response.value.nodeDeltas) } as const
    const parents = new Set(below.nodes.map(parentOf))
    check([...parents].join() === nodes.join(), 'the response is about other tree nodes')
    leaves.push(await differingChildren(below, response.value.childDigests, worker))
  })
  return leaves.flat().sort((a, b) => a - b)
}
