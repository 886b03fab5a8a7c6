import type { OwnCluster } from '../../../server/peers/foreign-cluster.ts'

/** A cluster without seeds or other members, on a directory that is not a copy. */
export function ownCluster(id: string | null): OwnCluster {
  const greeted = { nodeId: '', peerAddress: '', directoryMark: '', movedFrom: '' }
  return {
    id,
    directory: { greeted, outdatedReason: () => null, isOriginalMember: () => false },
    member: () => undefined,
    seeds: () => [],
    knowsAddress: () => false
  }
}
