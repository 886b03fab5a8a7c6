import { splitBy } from '../core/lists.ts'
import { copysetsOf, type ReplicaTable } from './claim/copysets.ts'
import type { Placement } from './layout.ts'
import { countedRegion } from './replication.ts'

/** With fewer copies than this for each member, one partition more or less changes the load of a member by over an eighth. */
const copiesPerMemberMin = 8
/** This many members get no warning, however few the partitions. */
const smallClusterMax = 5

/** Returns the groups of a table. A group lies within one region, although a partition links the groups of several. */
export function regionalGroups(table: ReplicaTable, regionOf: (id: string) => string): string[][] {
  return copysetsOf(table.flatMap((ids) => splitBy(ids, regionOf)))
}

/** Warns of each region whose members are about to outgrow the partitions. */
export function partitionShortages({ members, replication, replicas }: Placement): string[] {
  return [...replication].flatMap(([region, copies]) => {
    const { length } = members.filter((member) => countedRegion(replication, member) === region)
    const most = Math.max(
      smallClusterMax,
      Math.floor((replicas.length * copies) / copiesPerMemberMin)
    )
    if (length <= most) return []
    return `${replicas.length} partitions are too few for ${length} members${region && ` in region ${region}`}: above ${most} members, the load becomes uneven. See docs/how-to/size-a-cluster.md#get-more-partitions`
  })
}
