import type { Clock } from '../../core/ports.ts'

interface Said {
  readonly nowMs: number
  /** Monotonic, of this node. */
  readonly heardMs: number
}

/**
 * What the clocks of other nodes say, as far as they have told. What is done away with because of its age is gone for good, so
 * one clock that is ahead must not decide it.
 */
export class PeerClocks {
  readonly #clock: Clock
  readonly #said = new Map<string, Said>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  heard(peer: string, nowMs: number): void {
    this.#said.set(peer, { nowMs, heardMs: this.#clock.monotonic() })
  }

  /** The earliest of this node's clock and theirs, wall-clock time; 0 before all of them have told. */
  earliestOf(peers: readonly string[]): number {
    return peers.every((peer) => this.#said.has(peer)) ? this.earliestHeard(peers) : 0
  }

  /** As `earliestOf`, by those that have told. */
  earliestHeard(peers: readonly string[]): number {
    const known = peers.flatMap((peer) => this.#said.get(peer) ?? [])
    const passedMs = this.#clock.monotonic()
    const theirs = known.map(({ nowMs, heardMs }) => nowMs + passedMs - heardMs)
    return Math.min(this.#clock.now(), ...theirs)
  }
}
