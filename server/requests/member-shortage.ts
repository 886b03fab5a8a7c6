import type { QuorumSpec } from '../../ring/cluster-metadata.ts'
import { type CoordinatorContext, quorumContext } from './coordinator-context.ts'
import { resolveQuorum } from './quorum.ts'

/**
 * Why reads or writes fail that name no quorum of their own, although every member is up: there are too few. Null where
 * there are enough. Such a cluster is nearly always one node that somebody has started to try it.
 */
export function memberShortage(
  context: CoordinatorContext,
  { r, w }: { readonly r: QuorumSpec; readonly w: QuorumSpec }
): string | null {
  const members = quorumContext(context, context.cluster.ring.memberIds)
  const groups = [...resolveQuorum(r, 'r', members), ...resolveQuorum(w, 'w', members)]
  const missed = groups.find(({ replicas, needed }) => replicas.length < needed)
  if (missed === undefined) return null
  const { replicas, needed } = missed
  const there = replicas.length === 1 ? 'is 1 member' : `are ${replicas.length} members`
  return `a quorum is ${needed} replicas and there ${there} to hold them, so reads and writes are refused: start more nodes with this one among their seeds or, to run one alone, give it \`replication.n\` 1 and a new data directory`
}
