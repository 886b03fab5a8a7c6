import type { ChangeRequest, MembershipStatus } from '../../client/index.ts'
import { setStep } from '../../ring/layout.ts'
import { HostNames } from '../../ring/membership/host-names.ts'
import { restatesLayout } from '../../ring/membership/steps.ts'

/** Whether the newest layout has all requested steps, no matter which command committed them. */
export function isCommitted(request: ChangeRequest, membership: MembershipStatus): boolean {
  const { join = [], leave = [], remove = [], replace = {}, set = {}, replicas } = request
  const staying = membership.members.filter(({ waiting, state }) => !waiting && state !== 'leaving')
  const hosts = new HostNames(membership.members)
  const named = (name: string, members = staying) => {
    const ids = hosts.idsOf(name)
    return members.filter(({ id }) => ids.includes(id))
  }
  const stays = (name: string) => named(name).length > 0
  // A process that is down does not join with its host.
  const hasJoined = (name: string) =>
    stays(name) &&
    named(name, [...membership.members]).every((one) => !one.up || staying.includes(one))
  const layout = { members: staying, replication: new Map(Object.entries(membership.regions)) }
  return (
    join.every(hasJoined) &&
    !leave.some(stays) &&
    remove.every((name) => !stays(name) && wasRemoved(name, membership)) &&
    Object.entries(replace).every(
      ([old, by]) => hasJoined(by) && named(old).every(({ id }) => id === by && id !== old)
    ) &&
    Object.entries(set).every(([node, attributes]) =>
      restatesLayout(setStep(node, attributes), layout)
    ) &&
    (replicas === undefined || restatesLayout({ action: 'replicas', replicas }, layout))
  )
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
  const hosts = new HostNames(membership.members)
  const ids = leave.flatMap((name) => hosts.idsOf(name))
  return !membership.members.some(({ id, waiting }) => !waiting && ids.includes(id))
}
