import type { ClusterIdentity } from '../../../server/cluster/cluster-identity.ts'
import type { OwnCluster } from '../../../server/peers/foreign-cluster.ts'

/** A cluster without seeds or other members, on a directory that is not a copy. */
export function ownCluster(identity: ClusterIdentity): OwnCluster {
  const greeted = { nodeId: '', peerAddress: '', directoryMark: '', movedFrom: '' }
  return {
    identity,
    directory: { greeted, outdatedReason: () => null, isOriginalMember: () => false },
    member: () => undefined,
    seesAllMembers: () => true,
    seeds: () => [],
    knowsAddress: () => false
  }
}
