import type { OwnCluster } from '../../../server/peers/foreign-cluster.ts'

/** A cluster without seeds or member records. */
export function ownCluster(id: string | null): OwnCluster {
  return {
    id,
    clonedFrom: null,
    featureLevel: 1,
    isMisplaced: false,
    record: () => undefined,
    memberAt: () => undefined,
    seeds: () => [],
    knowsAddress: () => false
  }
}
