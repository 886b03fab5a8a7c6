import { isMetBy, type Quorum } from '../../../ring/quorum.ts'
import type { Ring } from '../../../ring/ring.ts'
import { kindOfWrite } from '../../../storage/versions/write-kind.ts'
import type { CoordinatorContext } from '../coordinator-context.ts'
import { resolveQuorum } from '../quorum.ts'
import { writeUnavailable } from '../quorum-errors.ts'
import { type FallbackPlan, Fallbacks, planFallbacks } from '../sloppy-quorum.ts'
import { type CoordinatorRole, roleFor } from './fitness.ts'
import type { KeyWrite } from './key-write.ts'
import { notStored } from './write-errors.ts'

/** The targets of a write, chosen before anything is stored. */
export interface WriteRoute {
  readonly ring: Ring
  readonly replicas: readonly string[]
  readonly quorum: Quorum
  readonly role: CoordinatorRole
  /** Null if the write starts without hints: all replicas accept it, or hinted handoff is off. */
  readonly handoff: FallbackPlan | null
}

/** Chooses the targets of a write. Errors: `bad_parameter`; `quorum_unavailable` or `disk_full` if the quorum is out of reach. */
export function routeWrite(
  context: CoordinatorContext,
  { key, change, w, localRegion, sloppy }: KeyWrite
): WriteRoute {
  const { selfId, peers, hints, isRunning } = context
  const { ring } = context.cluster
  const partition = context.partitionOf(key)
  const replicas = ring.replicas(partition)
  const quorum = resolveQuorum(context, 'w', w, partition, localRegion)
  const role = roleFor(context, key)
  const kind = kindOfWrite(change)
  const acceptsWrites = (id: string) => id === selfId || peers.accepts(id, kind)
  let handoff: FallbackPlan | null = null
  if (hints !== null && (role === 'fallback' || !replicas.every(acceptsWrites))) {
    const unused = sloppy ? Fallbacks.of(context, partition, acceptsWrites) : null
    const coordinator = role === 'fallback' ? selfId : null
    handoff = planFallbacks(replicas, { acceptsWrites, isRunning }, unused, coordinator)
  }
  const counts = (id: string) =>
    acceptsWrites(id) || handoff?.fallbacks.has(id) || id === handoff?.own
  if (isMetBy(quorum, counts)) return { ring, replicas, quorum, role, handoff }
  throw notStored(writeUnavailable(context, { kind, replicas, quorum, counts }))
}
