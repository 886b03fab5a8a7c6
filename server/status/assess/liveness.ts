import { idsOf, mapById } from '../../../core/lists.ts'
import { names, namesThat } from '../../../core/wording.ts'
import { HostNames } from '../../../ring/membership/host-names.ts'
import { ownSymptoms, type Slowness } from '../../health/slowness.ts'
import type { ClusterView, MemberStatus, MemberView, NodeFacts } from '../cluster-view.ts'
import { reportedDiskRefusal } from './reported.ts'

/** A member together with the status that it has reported. */
export type AnsweredMember = MemberView & MemberStatus

/** The link between two members that are both up and not slow. */
export interface SlowLink {
  readonly ends: readonly [string, string]
  readonly ms: number
}

/** A node usually needs less than this after its start to find its peers and to become ready. */
const startingMs = 30_000

/** Decides which members are up and which are slow, from the statuses received. Ignores nodes that wait to join. */
export class Liveness {
  readonly members: readonly MemberView[]
  readonly answered: readonly AnsweredMember[]
  /** The members that no other member can reach. */
  readonly down: readonly string[]
  /** The members that are up and slow, each with the cause. */
  readonly slow: ReadonlyMap<string, Slowness>
  /** The members that are up, and whose disks hang. */
  readonly hung: readonly string[]
  /** The members that are up, and whose disks refuse values. */
  readonly full: readonly string[]
  /** The members that are linked with this node, and have not answered it in time. */
  readonly silent: readonly string[]
  /** The serving members that cannot reach a member that is up. Their clients may fail although those of the others do not. */
  readonly partlyCutOff: readonly string[]
  readonly slowLinks: readonly SlowLink[]
  /** The names of the members. */
  readonly hosts: HostNames
  readonly #byId: ReadonlyMap<string, MemberView>
  readonly #up = new Set<string>()
  /** For each node, the members that cannot reach it. */
  readonly #downAsSeenBy = new Map<string, string[]>()

  constructor({ members, ring, hasAskedAll }: ClusterView) {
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
    const idsWith = (holds: (member: MemberView) => boolean) => idsOf(this.members.filter(holds))
    this.hung = idsWith(({ id }) => this.slow.get(id)?.hangs === true)
    this.full = idsWith(({ answer, isReachable, acceptsWrites }) =>
      answer ? reportedDiskRefusal(answer.facts) !== null : isReachable && !acceptsWrites
    )
    this.silent = idsWith(
      ({ isReachable, answer }) => hasAskedAll && isReachable && answer === null
    )
    const isRunningMember = (id: string) => this.isUp(id) && ring.memberIds.includes(id)
    const isServing = ({ id, answer }: MemberView) =>
      answer === null
        ? this.isUp(id)
        : answer.facts.state === 'ready' && answer.facts.epoch === ring.epoch
    this.partlyCutOff = idsWith(
      (member) => isServing(member) && this.missedBy(member.id).some(isRunningMember)
    )
    this.slowLinks = reportedLinks(this.answered).filter(({ ends }) =>
      ends.every((id) => isRunningMember(id) && !this.slow.has(id))
    )
  }

  readonly isUp = (id: string): boolean => this.#up.has(id)

  /** Whether the node has answered, and has started so recently that it may still be looking for its peers. */
  readonly hasJustStarted = (id: string): boolean => {
    const answer = this.member(id)?.answer
    return answer ? answer.figures.nowMs - answer.facts.startedMs < startingMs : false
  }

  /** Whether `holder` refuses further hints for `target`. */
  hasFullHints(holder: string, target: string): boolean {
    return this.member(holder)?.hintsFullFor.includes(target) === true
  }

  /** The nodes that a member cannot reach. If it has not answered, they are those that cannot reach it. */
  missedBy(id: string): readonly string[] {
    return this.member(id)?.answer?.facts.down ?? this.downAsSeenBy(id)
  }

  /** Whether the member `to` is up, and `from` can reach it. Null stands for a member with intact links. */
  reaches(from: string | null, to: string): boolean {
    return this.isUp(to) && (from === null || !this.missedBy(from).includes(to))
  }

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

  /** Formats "n3 has a disk that hangs". */
  sayHung(ids: readonly string[]): string {
    return this.namesThat(ids, 'has a disk that hangs', 'have disks that hang')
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
    for (const { id, symptom: name, ms, hangs } of figures.speed?.slowNodes ?? []) {
      // A symptom of a later release counts as late answers.
      const symptom = ownSymptoms.find((known) => known === name) ?? 'answers'
      const isExplained = (best.get(id)?.symptom ?? 'answers') !== 'answers'
      if (id === reporter || !isExplained) best.set(id, { symptom, ms, hangs })
    }
  }
  return best
}

/** Lists each link that either of its ends has found slow, once. */
function reportedLinks(answered: readonly AnsweredMember[]): SlowLink[] {
  const links = answered.flatMap(({ id, figures }) =>
    (figures.speed?.slowLinks ?? []).map(
      ({ peer, ms }): SlowLink => ({ ends: id < peer ? [id, peer] : [peer, id], ms })
    )
  )
  return [...new Map(links.map((link) => [link.ends.join(' '), link])).values()]
}

export function answeredOf(members: readonly MemberView[]): AnsweredMember[] {
  return members.flatMap((member) => (member.answer ? { ...member, ...member.answer } : []))
}
