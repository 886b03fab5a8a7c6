import type { Claimant } from '../claim/claimant.ts'
import { type ChangeStep, setStep } from '../layout.ts'
import type { Member } from '../member.ts'
import type { HostNames } from './host-names.ts'

export interface HostContext {
  readonly hosts: HostNames
  readonly records: ReadonlyMap<string, Member>
  /** The members after the earlier steps. */
  readonly members: ReadonlyMap<string, Claimant>
  readonly isUp: (id: string) => boolean
}

/** Turns a step that may name hosts into steps that name nodes by their ids. */
export function stepsByNode(step: ChangeStep, context: HostContext): ChangeStep[] {
  if (!('node' in step)) return [step]
  if (step.action === 'replace') return replacements(step.node, step.by, context)
  const { hosts, records, members } = context
  const named = hosts.idsOf(step.node)
  const isRemovable = (id: string) => records.get(id)?.state !== 'removed'
  const ids =
    step.action === 'join'
      ? joiners(named, context)
      : preferring(named, step.action === 'remove' ? isRemovable : (id) => members.has(id))
  return ids.map((node) => ({ ...step, node }))
}

/** The nodes of a host that join with it. A host that once had more processes still has their records. */
function joiners(ids: readonly string[], { records, members, isUp }: HostContext): string[] {
  const living = preferring(ids, (id) => records.get(id)?.state !== 'removed')
  return preferring(living, (id) => members.has(id) || isUp(id))
}

/**
 * Pairs the processes of two hosts in their order. The old processes without a successor leave, or are dead if they are
 * down. The new processes without a predecessor join, with the zone and weight that a successor gets.
 */
function replacements(name: string, by: string, context: HostContext): ChangeStep[] {
  const { hosts, records, members, isUp } = context
  const successors = joiners(hosts.idsOf(by), context)
  const named = preferring(hosts.idsOf(name), (id) => !successors.includes(id))
  const olds = preferring(named, (id) => members.has(id))
  const departures = olds.map((node, i): ChangeStep => {
    const successor = successors[i]
    if (successor !== undefined) return { action: 'replace', node, by: successor }
    return { action: isUp(node) ? 'leave' : 'remove', node }
  })
  const model = members.get(olds[0] ?? '')
  if (model === undefined) return departures
  const arrivals = successors.slice(olds.length).flatMap((node): ChangeStep[] => [
    { action: 'join', node },
    setStep(node, {
      ...model,
      zone: records.get(node)?.zone || model.zone,
      region: records.get(node)?.region || model.region
    })
  ])
  return [...departures, ...arrivals]
}

/** The ids that pass the test. If none does, it returns all, so that the step is refused or ignored like one about a single node. */
function preferring(ids: readonly string[], test: (id: string) => boolean): string[] {
  return ids.some(test) ? ids.filter(test) : [...ids]
}
