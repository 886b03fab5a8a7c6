import type { ChangeRequest, MembershipStatus } from '../../client/index.ts'

/** Whether the newest layout has all requested steps, no matter which command committed them. */
export function isCommitted(request: ChangeRequest, membership: MembershipStatus): boolean {
  const { join = [], leave = [], remove = [], replace = {}, set = {}, replicas } = request
  const staying = membership.members.filter(({ waiting, state }) => !waiting && state !== 'leaving')
  const find = (id: string) => staying.find((member) => member.id === id)
  const stays = (id: string) => find(id) !== undefined
  const regions = new Set(staying.map(({ region }) => region)).size
  return (
    join.every(stays) &&
    !leave.some(stays) &&
    remove.every((id) => !stays(id) && wasRemoved(id, membership)) &&
    Object.entries(replace).every(([old, by]) => !stays(old) && stays(by)) &&
    Object.entries(set).every(([id, { zone, weight }]) => {
      const member = find(id)
      return (
        member &&
        member.zone === (zone ?? member.zone) &&
        member.weight === (weight ?? member.weight)
      )
    }) &&
    (replicas === undefined ||
      replicas === (regions > 1 ? replicasPerRegion(membership) : membership.replicas))
  )
}

/**
 * Returns the number of replicas per region that was last committed. Only the history has it, because the status adds
 * up all regions.
 */
function replicasPerRegion({ history }: MembershipStatus): number | undefined {
  return history
    .filter(({ outcome }) => outcome === 'running' || outcome === 'completed')
    .flatMap(({ changes }) => changes)
    .findLast(({ action }) => action === 'replicas')?.replicas
}

/**
 * Whether a removal of the node was committed. Only the history shows that, because the status of a leaving member is
 * the same.
 */
function wasRemoved(id: string, { history }: MembershipStatus): boolean {
  return history.some(
    ({ outcome, changes }) =>
      outcome !== 'cancelled' &&
      changes.some(({ action, node }) => action === 'remove' && node === id)
  )
}

/** Whether a committed request is carried out. A node that leaves need not wait for the rest of the change. */
export function isFinished({ leave }: ChangeRequest, membership: MembershipStatus): boolean {
  if (leave === undefined) return membership.change === null
  return !membership.members.some(({ id, waiting }) => !waiting && leave.includes(id))
}

/** Whether a cancel was committed after this layout. */
export function isCancelledSince(layout: number, { history }: MembershipStatus): boolean {
  return history.some(
    (past) => past.layout > layout && past.changes.some(({ action }) => action === 'cancel')
  )
}
