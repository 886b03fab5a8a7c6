import { hasReached, type Layout } from '../layout.ts'
import { isCancel } from './transitions.ts'

export interface PastChange {
  readonly layout: Layout
  readonly outcome: 'running' | 'completed' | 'cancelled' | 'superseded'
  /** Wall clock; null while it runs. */
  readonly finishedMs: number | null
}

/** Lists the changes with their outcomes, the oldest first. */
export function pastChangesOf(layouts: readonly Layout[]): PastChange[] {
  const history: PastChange[] = []
  // Walks from the newest layout to its ancestors. Any other layout was a concurrent change that lost.
  let child: Layout | null = null
  for (const layout of layouts.toReversed()) {
    if (layout.number === 0) break
    const isAncestor = child === null || child.parent === layout.id
    const endedMs = Math.max(layout.startedMs, layout.finishedMs, child?.startedMs ?? 0)
    const add = (outcome: PastChange['outcome'], finishedMs: number | null = endedMs) =>
      history.push({ layout, outcome, finishedMs })
    if (!isAncestor) add('superseded')
    else if (child !== null && isCancel(child)) add('cancelled')
    else if (hasReached(layout, 'complete')) add('completed', layout.finishedMs)
    else if (child === null) add('running', null)
    else add('superseded')
    if (isAncestor) child = layout
  }
  return history.reverse()
}
