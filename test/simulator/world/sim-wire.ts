import type { VirtualTime } from './virtual-time.ts'

/** A unit of transmission on a connection. */
export type Packet =
  | { readonly kind: 'connect' }
  | { readonly kind: 'refused' }
  | { readonly kind: 'message'; readonly bytes: Uint8Array }
  /** A step of a call. `arrive` tells its other side. */
  | { readonly kind: 'frame'; readonly arrive: () => void }
  | { readonly kind: 'close'; readonly reason: string }

/** The current route from one node to another. */
export interface Path {
  isCut(): boolean
  latencyMs(): number
}

interface InFlight {
  readonly packet: Packet
  readonly atMs: number
}

/**
 * One direction of a connection. Packets arrive in order, each after its own latency or right behind its predecessor.
 * They wait during a cut, so a surviving connection loses none.
 */
export class SimWire {
  readonly #time: VirtualTime
  readonly #path: Path
  readonly #deliver: (packet: Packet) => void
  #queue: InFlight[] = []
  #isMoving = false
  #isBroken = false

  constructor(time: VirtualTime, path: Path, deliver: (packet: Packet) => void) {
    this.#time = time
    this.#path = path
    this.#deliver = deliver
  }

  get length(): number {
    return this.#queue.length
  }

  send(packet: Packet, extraDelayMs = 0): void {
    if (this.#isBroken) return
    const atMs = this.#time.nowMs + this.#path.latencyMs() + extraDelayMs
    this.#queue.push({ packet, atMs })
    this.#move()
  }

  /** Drops all but the first `count` packets in flight. */
  keepFirst(count: number): void {
    this.#queue = this.#queue.slice(0, count)
  }

  /** Drops the packets in flight, and all later ones. */
  break(): void {
    this.#isBroken = true
    this.#queue = []
  }

  /** Resumes delivery after a cut. */
  resume(): void {
    this.#move(this.#path.latencyMs())
  }

  #move(delayMs = 0): void {
    const [first] = this.#queue
    if (this.#isMoving || first === undefined || this.#path.isCut()) return
    this.#isMoving = true
    this.#time.schedule(() => this.#arrive(), Math.max(delayMs, first.atMs - this.#time.nowMs))
  }

  #arrive(): void {
    this.#isMoving = false
    if (this.#path.isCut()) return
    const first = this.#queue.shift()
    if (first === undefined) return
    this.#deliver(first.packet)
    this.#move()
  }
}
