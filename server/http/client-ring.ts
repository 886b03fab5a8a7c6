import { toHex } from '../../core/bytes.ts'
import { hash64 } from '../../core/hash.ts'
import { getOrCreate } from '../../core/maps.ts'
import type { ClusterMetadata } from '../cluster/cluster-metadata.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'

const described = new WeakMap<ClusterMetadata, ReturnType<typeof describe>>()

/** Returns the body of `GET /ring`. Unlike the ring epoch, its `version` also changes with an address. */
export function clientRingOf(cluster: ClusterState): ReturnType<typeof describe> {
  return getOrCreate(described, cluster.metadata, () => describe(cluster))
}

function describe({ id: clusterId, members, ring }: ClusterState) {
  const indexes = new Map(members.map(({ id }, index) => [id, index]))
  const content = {
    cluster: clusterId ?? '',
    members: members.map(({ id, http, sharedHttp, region }) => ({
      id,
      http,
      shared: sharedHttp || undefined,
      region
    })),
    partitions: Array.from({ length: ring.partitions }, (_, partition) =>
      ring.replicas(partition).flatMap((id) => indexes.get(id) ?? [])
    )
  }
  return { version: toHex(hash64(Buffer.from(JSON.stringify(content)))), ...content }
}
