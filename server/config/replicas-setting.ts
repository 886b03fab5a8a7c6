import { type Replication, replicaCount } from '../../ring/replication.ts'
import type { Config } from './schema.ts'

type Setting = Config['replication']

export function replicationOf({ n, regions }: Setting): Replication {
  return regions === null ? { n } : { regions: new Map(Object.entries(regions)) }
}

/** The replica counts as canonical text. All initial members must have the same. */
export function describeReplication(replication: Replication): string {
  if ('n' in replication) return `replication.n ${replication.n}`
  const counts = [...replication.regions].map(([region, count]) => `${region}=${count}`)
  return `replication.regions ${counts.sort().join(',')}`
}

export function replicasSetting(setting: Setting): string {
  return describeReplication(replicationOf(setting))
}

/** The number of replicas of a key, over all regions. */
export function replicaTotal(setting: Setting): number {
  return replicaCount(replicationOf(setting))
}
