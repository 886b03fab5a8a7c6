import { formatCounts } from '../../core/change-steps.ts'
import { type Replication, unnamedRegion, withoutRegions } from '../../ring/replication.ts'
import type { Config } from './schema.ts'

type Setting = Config['replication']

export function replicationOf({ n, regions }: Setting): Replication {
  return regions === null ? withoutRegions(n) : new Map(Object.entries(regions))
}

/** The replica counts as canonical text. All initial members must have the same. */
export function describeReplication(replication: Replication): string {
  const n = replication.get(unnamedRegion)
  return n ? `replication.n ${n}` : `replication.regions ${formatCounts(replication)}`
}
