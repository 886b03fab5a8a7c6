import { partitionOf } from '../../../ring/ring-position.ts'
import type { SimCluster } from '../world/sim-cluster.ts'
import type { SimNode } from '../world/sim-node.ts'

const refusedAfterMs = 20_000

/** Describes a node that is not ready, or a change that still runs. Null if all nodes are in one settled epoch. */
export function unsettled(cluster: SimCluster): string | null {
  const epochs = new Set<string>()
  for (const { id, node } of cluster.present) {
    if (node === null) return `${id} is down`
    if (!node.lifecycle.isReady) return `${id} is not ready: ${node.lifecycle.unreadiness}`
    const { phase, epoch } = node.cluster.ring
    epochs.add(epoch)
    if (phase !== 'settled') return `${id} is in phase ${phase}`
  }
  return epochs.size > 1 ? `nodes are in the epochs ${[...epochs].join(', ')}` : null
}

/** Says what a running change waits for, as an operator would see it. */
export async function describeChange(cluster: SimCluster): Promise<string> {
  const node = cluster.present.find((host) => host.node?.lifecycle.isReady)?.node
  const status = node && (await cluster.settle(node.membership.status()))
  return JSON.stringify(status?.change?.waitingFor ?? null)
}

/** Checks a healed cluster: all nodes report the same layout and history, replicas are on distinct hosts, and only replicas hold rows. */
export async function membershipErrors(cluster: SimCluster): Promise<string[]> {
  const nodes = cluster.present.flatMap(({ node }) => node ?? [])
  const [first] = nodes
  if (first === undefined) return ['no node is running']
  const { ring } = first.cluster
  const wrong = cluster.nodes.flatMap((host) => {
    if (first.cluster.member(host.id)?.state === 'removed' || host.isAbsent) return []
    const strays = host.disk.rowsWritten('o').filter((row) => {
      const partition = partitionOf(Buffer.from(row.slice(1, 9), 'latin1'), ring.partitions)
      return host.disk.look(row) !== undefined && !ring.holds(partition, host.id)
    })
    return strays.length === 0 ? [] : [`${host.id} keeps ${strays.length} rows of other replicas`]
  })
  const machineOf = new Map(cluster.nodes.map(({ id, machine }) => [id, machine]))
  for (const ids of ring.inForce.flatMap(({ replicas }) => replicas)) {
    const machines = new Set(ids.map((id) => machineOf.get(id)))
    if (machines.size < ids.length) wrong.push(`the replicas ${ids.join(' ')} share a host`)
  }
  if (first.cluster.metadata.layouts.length === 0) return wrong
  const views = new Set<string>()
  for (const node of nodes) {
    const { layout, state, replicas, change, history, members } = await cluster.settle(
      node.membership.status()
    )
    views.add(JSON.stringify({ layout, state, replicas, history, members }))
    if (change !== null || history.some(({ outcome }) => outcome === 'running'))
      wrong.push(`${node.id} reports a running change`)
  }
  if (views.size > 1) wrong.push(`nodes disagree: ${[...views].join(' and ')}`)
  return wrong
}

/** Starts a removed node with its old disk. It must refuse to serve, and say why. */
export async function probeRemovedNode(cluster: SimCluster, dead: SimNode): Promise<string[]> {
  const isRemoved = cluster.present.some(
    ({ node }) => node?.cluster.member(dead.id)?.state === 'removed'
  )
  if (!isRemoved) return []
  dead.isAbsent = false
  void dead.start()
  await cluster.time.advance(refusedAfterMs)
  const { node } = dead
  const wrong =
    node?.lifecycle.isReady === false && /removed/.test(node.lifecycle.unreadiness)
      ? []
      : [`${dead.id} was removed, and does not say so: ${node?.lifecycle.unreadiness}`]
  dead.isAbsent = true
  dead.crash()
  return wrong
}
