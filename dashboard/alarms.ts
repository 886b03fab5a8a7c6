import type { StateEvent } from './event-schemas.ts'

type Alarm = StateEvent['alarms'][number]

export type AlarmFacts = Omit<StateEvent, 'alarms'> & {
  /** The reasons why this node cannot serve requests. */
  readonly notServing: readonly string[]
}

/** Nodes learn of a new member or a new epoch at different times. They must agree after this long. */
const agreeWithinMs = 5000

/** Turns the successive states of a node into alarms. */
export class Alarms {
  #disagreeingSinceMs = new Map<string, number>()

  /** Lists the conditions that need an operator's attention, problems before notices. */
  of(facts: AlarmFacts): Alarm[] {
    const known = this.#disagreeingSinceMs
    const since = disagreements(facts).map((text) => [text, known.get(text) ?? facts.at] as const)
    this.#disagreeingSinceMs = new Map(since)
    const lasting = since.flatMap(([text, ms]) => (facts.at - ms >= agreeWithinMs ? text : []))
    return alarmsOf(facts, lasting)
  }
}

function disagreements({ members: nodes, cluster }: AlarmFacts): string[] {
  const members = nodes.filter(({ waiting }) => !waiting)
  const found: string[] = []
  for (const { id, view } of members) {
    if (view === null) continue
    const unseen = view.down.filter((other) => members.some((m) => m.id === other && m.up))
    if (unseen.length > 0) found.push(`${id} does not see ${unseen.join(', ')}, but this node does`)
    if (view.epoch !== cluster.epoch) found.push(`${id} has a different ring epoch (${view.epoch})`)
  }
  return found
}

function alarmsOf(facts: AlarmFacts, disagreements: readonly string[]): Alarm[] {
  const { members, quarantine, damage, watermarks, hints, repair } = facts
  const problems: string[] = [...facts.notServing]
  const notices: string[] = []
  for (const { id, up, waiting, state } of members) {
    // A waiting node holds no data yet.
    if (!up && !waiting) problems.push(`${id} is down as this node sees it`)
    if (state === 'left') notices.push(`${id} has left the cluster and can be stopped`)
  }
  problems.push(...disagreements)
  if (quarantine.count > 0) {
    problems.push(`${quarantine.count} versions were resurrected and are in quarantine`)
  }
  if (damage.isSalvaged || damage.rows + damage.unreadableSlices + damage.leaves > 0) {
    problems.push('damage was found on the disk of this node since it started')
  }
  if (watermarks.behind > 0) {
    problems.push(
      `this node answers no reads of ${watermarks.behind} partitions: it is behind its peers`
    )
  }
  if (watermarks.membersUnreported.length > 0) {
    notices.push(
      `tombstones wait for a first report from ${watermarks.membersUnreported.join(', ')}`
    )
  }
  // Omit the counts: a screen reader announces every change of an alarm.
  if (hints.length > 0) {
    notices.push(`hints wait here for ${hints.map(({ target }) => target).join(', ')}`)
  }
  if ((repair.pairs['differs'] ?? 0) > 0) {
    notices.push('replicas are known to differ, and are not repaired yet')
  }
  const why = whyNotRunning(repair)
  if (why !== '') notices.push(`background repair is ${repair.background.state}: ${why}`)
  return [
    ...problems.map((text) => ({ severity: 'problem' as const, text })),
    ...notices.map((text) => ({ severity: 'notice' as const, text }))
  ]
}

function whyNotRunning({ background, isPaused, isEnabled }: StateEvent['repair']): string {
  if (background.state === 'running') return ''
  if (!isEnabled) return 'it is disabled (repair.enabled)'
  return isPaused ? 'an operator paused it' : 'it yields to client requests'
}
