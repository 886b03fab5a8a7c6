import type { Health } from '../../health/health.ts'
import type { Slowness } from '../../health/slowness.ts'

export interface SlowNode extends Slowness {
  readonly id: string
}

/**
 * Lists the nodes that this node treats as slow, which may include itself. A slow node leaves out the peers whose answers
 * it has found late, because it may be the cause of that itself.
 */
export function slowNodesSeenBy(
  selfId: string,
  health: Pick<Health, 'slowNodes' | 'slownessOf'>
): SlowNode[] {
  const isSelfSlow = health.slownessOf(selfId) !== null
  return [...health.slowNodes].flatMap((id) => {
    const slowness = health.slownessOf(id)
    if (slowness === null || (isSelfSlow && slowness.symptom === 'answers')) return []
    return { id, ...slowness }
  })
}
