import { isPresent } from '../server/cluster/cluster-state.ts'
import type { Node } from '../server/node/node.ts'
import { surveyOf } from '../server/node/peer-service.ts'
import type { Surveyed } from '../wire/frames.ts'
import type { StateEvent } from './event-schemas.ts'

const timeoutMs = 1500

/** Surveys the members for their own state and their view of each other. */
export class MemberViews {
  readonly #node: Node
  readonly #surveys = new Map<string, Surveyed>()
  readonly #pending = new Set<string>()

  constructor(node: Node) {
    this.#node = node
  }

  get members(): StateEvent['members'] {
    const { cluster, peers } = this.#node
    return cluster.members
      .filter((member) => member.id === this.#node.id || isPresent(member))
      .map(({ id, http, zone, region, state }) => {
        const up = id === this.#node.id || peers.isUp(id)
        const waiting = cluster.isWaiting(id)
        return { id, http, zone, region, state, waiting, up, view: up ? this.#viewOf(id) : null }
      })
  }

  refresh(): void {
    const { cluster, peers } = this.#node
    this.#surveys.set(this.#node.id, surveyOf(this.#node))
    for (const { id } of cluster.others) {
      if (this.#pending.has(id)) continue
      this.#pending.add(id)
      peers.request(id, 'small', { kind: 'survey' }, timeoutMs, (outcome) => {
        this.#pending.delete(id)
        if (outcome.kind === 'surveyed') this.#surveys.set(id, outcome)
        else this.#surveys.delete(id)
      })
    }
  }

  #viewOf(id: string) {
    const survey = this.#surveys.get(id)
    if (survey === undefined) return null
    const { kind: _, up, down, ...view } = survey
    const isMember = (other: string) => this.#node.cluster.member(other) !== undefined
    return { ...view, up: up.filter(isMember), down: down.filter(isMember) }
  }
}
