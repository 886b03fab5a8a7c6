import type { Answer, ClusterView, MemberView } from '../cluster-view.ts'

export type Answered = MemberView & { readonly answer: Answer }

/** Decides which members are up, from the statuses received. Ignores nodes that wait to join. */
export class Liveness {
  readonly members: readonly MemberView[]
  readonly answered: readonly Answered[]
  /** The members that no member reaches. */
  readonly down: readonly string[]
  readonly #byId: ReadonlyMap<string, MemberView>
  readonly #up = new Set<string>()
  readonly #doubters = new Map<string, string[]>()

  constructor({ members, ring }: ClusterView) {
    this.#byId = new Map(members.map((member) => [member.id, member]))
    this.members = members.filter(({ waiting, state }) => !waiting && state !== 'left')
    this.answered = this.members.filter(hasAnswered)
    for (const { id, answer } of this.answered) {
      for (const other of answer.facts.down) {
        this.#doubters.set(other, [...this.doubtersOf(other), id])
      }
    }
    // A node of another epoch may not know the member at all.
    const witnesses = this.answered.filter(({ answer }) => answer.facts.epoch === ring.epoch)
    for (const { id, isReachable, waiting, answer } of members) {
      const doubters = new Set(this.doubtersOf(id))
      const isSeen = !waiting && witnesses.some((witness) => !doubters.has(witness.id))
      if (answer !== null || isReachable || isSeen) this.#up.add(id)
    }
    this.down = this.members.filter(({ id }) => !this.isUp(id)).map(({ id }) => id)
  }

  readonly isUp = (id: string): boolean => this.#up.has(id)

  member(id: string): MemberView | undefined {
    return this.#byId.get(id)
  }

  /** The members that cannot reach the node. */
  doubtersOf(id: string): readonly string[] {
    return this.#doubters.get(id) ?? []
  }
}

export function hasAnswered(member: MemberView): member is Answered {
  return member.answer !== null
}
