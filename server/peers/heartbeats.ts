import type { Clock, RandomSource, TimerHandle, Timers } from '../../core/ports.ts'
import type { NodeCondition } from '../../wire/frames.ts'
import type { ClusterState } from '../cluster/cluster-state.ts'
import { digestsFor, gossipIfDifferent } from './metadata-gossip.ts'
import { PauseDetector } from './pause-detector.ts'
import type { Outcome } from './peer-link.ts'
import type { RemoteNode } from './remote-node.ts'

interface HeartbeatsOptions {
  readonly cluster: ClusterState
  readonly linked: ReadonlyMap<string, RemoteNode>
  readonly heartbeatMs: number
  readonly silenceMs: number
  readonly clock: Clock
  readonly timers: Timers
  readonly random: RandomSource
  readonly condition: () => NodeCondition
}

/** Pings every linked peer at a jittered interval and records the replies. */
export class Heartbeats {
  readonly pauses = new PauseDetector()
  readonly #options: HeartbeatsOptions
  #timer: TimerHandle | null = null

  constructor(options: HeartbeatsOptions) {
    this.#options = options
  }

  run(afterBeat: () => void): void {
    const { linked, timers, clock, random, heartbeatMs } = this.#options
    const nowMs = clock.monotonic()
    const lateMs = this.pauses.beat(nowMs)
    for (const remote of linked.values()) {
      if (lateMs > heartbeatMs / 10) remote.detector.discountPause(lateMs, nowMs)
      this.ping(remote)
    }
    afterBeat()
    const delayMs = heartbeatMs * (0.9 + random.fraction() / 5)
    this.pauses.dueMs = nowMs + delayMs
    this.#timer = timers.set(() => this.run(afterBeat), delayMs)
  }

  ping(remote: RemoteNode, done?: (outcome: Outcome) => void): void {
    const { cluster, condition, silenceMs, clock } = this.#options
    const digests = digestsFor(remote.small.version, cluster)
    const askedMs = clock.monotonic()
    remote.small.request({ kind: 'ping', ...digests, ...condition() }, silenceMs, (outcome) => {
      done?.(outcome)
      if (outcome.kind !== 'pong') return
      remote.pong = outcome
      remote.hints.answered(outcome.hints, askedMs)
      remote.clock.update(outcome.clockMs, askedMs, clock.monotonic())
      gossipIfDifferent(cluster, remote, outcome)
    })
  }

  stop(): void {
    if (this.#timer !== null) this.#options.timers.clear(this.#timer)
  }
}
