import { absenteeNotice } from '../cluster/buckets/absentees.ts'
import { removedNotice } from '../cluster/own-record.ts'
import type { Founding } from '../membership/founding.ts'
import type { NodeCore } from './open-core.ts'

/** One condition of `/readyz`, and its present state in words. */
export interface ReadinessCheck {
  readonly name: string
  readonly ok: boolean
  readonly detail: string
}

type Sources = Pick<NodeCore, 'cluster' | 'peers' | 'clock' | 'failure'>

/** A node that has only its own clock gives its peers this long to connect, even if its first attempts have failed. */
const guessAfterMs = 2000

/** Decides whether a node may serve data, and explains why not. */
export class Readiness {
  readonly #sources: Sources
  readonly #founding: Founding
  readonly #guessFromMs: number

  constructor(sources: Sources, founding: Founding) {
    this.#sources = sources
    this.#guessFromMs = sources.clock.monotonic() + guessAfterMs
    this.#founding = founding
  }

  /** Whether all `checks` pass. It builds no messages, because it runs for every request. */
  get servesData(): boolean {
    const { cluster, failure } = this.#sources
    const { self } = cluster
    return (
      failure() === null &&
      cluster.id !== null &&
      self !== undefined &&
      self.state !== 'removed' &&
      this.#peerProblem === null
    )
  }

  checks(): readonly ReadinessCheck[] {
    const { cluster, peers, failure } = this.#sources
    const { self, others } = cluster
    const up = others.filter(({ id }) => peers.isUp(id)).length
    return [
      { name: 'storage', ok: failure() === null, detail: failure()?.message ?? 'open' },
      {
        name: 'members',
        ok: cluster.id !== null,
        detail:
          cluster.id === null
            ? this.#founding.waitingReason
            : `${cluster.ring.memberIds.length} known`
      },
      {
        name: 'membership',
        ok: self !== undefined && self.state !== 'removed',
        detail: self?.state === 'removed' ? removedNotice : (self?.state ?? 'not announced yet')
      },
      {
        name: 'peers',
        ok: this.#peerProblem === null,
        detail: this.#peerProblem ?? `${up} of ${others.length} up`
      }
    ]
  }

  get #peerProblem(): string | null {
    const { awaited, isolationReason } = this.#sources.peers
    const { id, standing, isAbsentee } = this.#sources.cluster
    if (isAbsentee) return absenteeNotice
    if (id !== null && !standing.isWhole) return isolationReason ?? standing.notice
    if (awaited.length > 0) return `waiting for ${awaited.join(', ')}`
    return (
      isolationReason ?? (id !== null && this.#awaitsTime ? "waiting for the cluster's time" : null)
    )
  }

  get #awaitsTime(): boolean {
    const { clock, peers } = this.#sources
    return clock.isGuessed && (clock.monotonic() < this.#guessFromMs || peers.expectsFirstPong)
  }
}
