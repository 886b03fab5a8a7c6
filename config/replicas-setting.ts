import type { Replication } from '../ring/ring.ts'
import type { Config } from './schema.ts'

/** The replica counts as canonical text. It must be the same on all nodes and never change. */
export function replicasSetting({ n, regions }: Config['replication']): string {
  if (regions === null) return `replication.n ${n}`
  const counts = Object.entries(regions).map(([region, count]) => `${region}=${count}`)
  return `replication.regions ${counts.sort().join(',')}`
}

export function replicationOf({ n, regions }: Config['replication']): Replication {
  return regions === null ? { n } : { regions: new Map(Object.entries(regions)) }
}

/** The number of replicas of a key, over all regions. */
export function replicaTotal({ n, regions }: Config['replication']): number {
  return regions === null ? n : Object.values(regions).reduce((sum, count) => sum + count)
}
