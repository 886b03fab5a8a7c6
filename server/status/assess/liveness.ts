import { idsOf, mapById } from '../../../core/lists.ts'
import { names, namesThat } from '../../../core/wording.ts'
import { HostNames } from '../../../ring/membership/host-names.ts'
import { ownSymptoms, type Slowness } from '../../health/slowness.ts'
import type { ClusterView, MemberStatus, MemberView, NodeFacts } from '../cluster-view.ts'

/** A member together with the status that it has reported. */
export type AnsweredMember = MemberView & MemberStatus

/** Decides which members are up and which are slow, from the statuses received. Ignores nodes that wait to join. */
export class Liveness {
  readonly members: readonly MemberView[]
  readonly answered: readonly AnsweredMember[]
  /** The members that no other member can reach. */
  readonly down: readonly string[]
  /** The members that are up and slow, each with the cause. */
  readonly slow: ReadonlyMap<string, Slowness>
  /** The names of the members. */
  readonly hosts: HostNames
  readonly #byId: ReadonlyMap<string, MemberView>
  readonly #up = new Set<string>()
  /** For each node, the members that cannot reach it. */
  readonly #downAsSeenBy = new Map<string, string[]>()

  constructor({ members, ring }: ClusterView) {
    this.#byId = mapById(members)
    this.members = members.filter(({ waiting, state }) => !waiting && state !== 'left')
    this.hosts = new HostNames(this.members)
    this.answered = answeredOf(this.members)
    for (const { id, facts } of this.answered) {
      for (const other of facts.down) {
        this.#downAsSeenBy.set(other, [...this.downAsSeenBy(other), id])
      }
    }
    // A node of another epoch may not know the member at all.
    const observers = this.answered.filter(({ facts }) => facts.epoch === ring.epoch)
    for (const { id, isReachable, waiting, answer } of members) {
      const cutOff = new Set(this.downAsSeenBy(id))
      const isSeen = !waiting && observers.some((observer) => !cutOff.has(observer.id))
      if (answer !== null || isReachable || isSeen) this.#up.add(id)
    }
    this.down = idsOf(this.members.filter(({ id }) => !this.isUp(id)))
    const reported = reportedSlowness(this.answered)
    this.slow = new Map(
      idsOf(this.members).flatMap((id) => {
        const slowness = reported.get(id)
        return slowness !== undefined && this.isUp(id) ? [[id, slowness] as const] : []
      })
    )
  }

  readonly isUp = (id: string): boolean => this.#up.has(id)

  /** Lists members, and names a host in the place of all its processes. */
  names(ids: readonly string[]): string {
    return names(this.hosts.shorten(ids))
  }

  /** Lists members like `names`, followed by the singular or the plural verb. */
  namesThat(ids: readonly string[], one: string, several: string): string {
    return namesThat(this.hosts.shorten(ids), one, several)
  }

  /** Formats "n3 is down", "host n3 is down" or "process n3.2 of host n3 is down". */
  sayDown(ids: readonly string[]): string {
    const { hosts } = this
    const subjects = [...Map.groupBy(ids, (id) => hosts.hostOf(id))].map(([host, group]) => {
      const size = hosts.idsOf(host).length
      if (size === 1) return host
      if (group.length === size) return `host ${host}`
      return `${group.length === 1 ? 'process' : 'processes'} ${this.names(group)} of host ${host}`
    })
    return `${names(subjects)} ${hosts.shorten(ids).length === 1 ? 'is' : 'are'} down`
  }

  /** Returns a function that tells whether a member has reported a partition in one list of its facts. */
  listedIn(
    listOf: (facts: NodeFacts) => readonly number[] | undefined
  ): (id: string, partition: number) => boolean {
    const lists = new Map(this.answered.map(({ id, facts }) => [id, new Set(listOf(facts))]))
    return (id: string, partition: number): boolean => lists.get(id)?.has(partition) === true
  }

  member(id: string): MemberView | undefined {
    return this.#byId.get(id)
  }

  /** The members that cannot reach the node. */
  downAsSeenBy(id: string): readonly string[] {
    return this.#downAsSeenBy.get(id) ?? []
  }
}

/**
 * Returns the best explanation for each node that any member treats as slow. The node's own report is the most recent. Its peers
 * repeat what its heartbeats have said, so it need not have answered. Late answers count last, because they name no cause.
 */
function reportedSlowness(answered: readonly AnsweredMember[]): Map<string, Slowness> {
  const best = new Map<string, Slowness>()
  for (const { id: reporter, figures } of answered) {
    for (const { id, symptom: name, ms } of figures.speed?.slowNodes ?? []) {
      // A symptom of a later release counts as late answers.
      const symptom = ownSymptoms.find((known) => known === name) ?? 'answers'
      const isExplained = (best.get(id)?.symptom ?? 'answers') !== 'answers'
      if (id === reporter || !isExplained) best.set(id, { symptom, ms })
    }
  }
  return best
}

export function answeredOf(members: readonly MemberView[]): AnsweredMember[] {
  return members.flatMap((member) => (member.answer ? { ...member, ...member.answer } : []))
}
