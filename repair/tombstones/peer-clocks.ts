import type { Clock } from '../../core/ports.ts'

interface Said {
  readonly nowMs: number
  /** This node's monotonic time. */
  readonly heardMs: number
}

/** Estimates the wall clocks of peers. Collection is final, so one fast clock must not decide it. */
export class PeerClocks {
  readonly #clock: Clock
  readonly #said = new Map<string, Said>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  heard(peer: string, nowMs: number): void {
    this.#said.set(peer, { nowMs, heardMs: this.#clock.monotonic() })
  }

  /** The earliest time on this node and the peers; 0 until all their clocks are known. */
  earliestOf(peers: readonly string[]): number {
    return peers.every((peer) => this.#said.has(peer)) ? this.earliestHeard(peers) : 0
  }

  /** Like `earliestOf`, but ignores unknown clocks. */
  earliestHeard(peers: readonly string[]): number {
    const known = peers.flatMap((peer) => this.#said.get(peer) ?? [])
    const passedMs = this.#clock.monotonic()
    const theirs = known.map(({ nowMs, heardMs }) => nowMs + passedMs - heardMs)
    return Math.min(this.#clock.now(), ...theirs)
  }
}
