import type { ClusterStatus, MemberStatus, RingStatus } from '../../client/index.ts'
import { twinsOf } from '../../ring/twins.ts'
import type { Config } from '../../server/config/schema.ts'
import { failedExit } from '../common/exit.ts'

/** Refuses settings with which the node could not join the cluster that it is cloned from. Errors: CliExit. */
export function checkSameCluster({ cluster }: Config, status: ClusterStatus): void {
  const { name, partitions, id } = status.cluster
  if (id === null) throw failedExit(`${status.node.id} belongs to no cluster: give --from a member`)
  if (name === cluster.name && partitions === cluster.partitions) return
  throw failedExit(
    `${status.node.id} belongs to the cluster "${name}" with ${partitions} partitions, but the settings name "${cluster.name}" with ${cluster.partitions}: give the command the settings of \`anneal start\`, and --from a member of that cluster`
  )
}

/** Lists the twins of a stopped member: the node that has answered, then those in the member's region. Errors: CliExit. */
export function findTwins(id: string, status: ClusterStatus, ring: RingStatus): MemberStatus[] {
  const { members } = status.cluster
  const self = members.find((member) => member.id === id)
  const replicas = (partition: number) => ring.partitions[partition]?.replicas ?? []
  const holds = (partition: number, one: string) =>
    replicas(partition).includes(one) || ring.partitions[partition]?.pending.includes(one) === true
  if (self === undefined || !ring.partitions.some((_, partition) => holds(partition, id))) {
    throw failedExit(
      `${id} holds no partition of this cluster. Give the command the id of the wiped node. If ${id} is to replace a lost member, commit \`anneal node replace\` first`
    )
  }
  const twins = twinsOf({ partitions: ring.partitions.length, replicas, holds }, id)
  if (twins.length === 0) {
    throw failedExit(
      `${id} has no twin: no other member holds exactly its partitions. Start it empty, and the other replicas fill it`
    )
  }
  // A running node could acknowledge a write that its clone lacks.
  if (self.up) {
    throw failedExit(
      `${id} is running, as ${status.node.id} sees it. Stop it first. If it has only just stopped, try again in a few seconds`
    )
  }
  const distanceOf = (twin: MemberStatus) =>
    Number(twin.id !== status.node.id) + Number(twin.region !== self.region)
  return members
    .filter((member) => twins.includes(member.id))
    .sort((a, b) => distanceOf(a) - distanceOf(b))
}
