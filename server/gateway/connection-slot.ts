import type { Socket } from 'node:net'
import { type FairShare, type Hold, type Party, strangers } from '../process/fair-share.ts'
import { joinBatch } from './tick-batching.ts'

/** The share of a tick that a handshake fills. The handshakes of one address thus leave time for other clients. */
const handshakeLoad = 1 / 4

/**
 * Counts a new connection. At the limit, it displaces an idle one of the party that has the most. Returns null if there
 * is no room.
 */
export function admitConnection(socket: Socket, share: FairShare): Hold | null {
  const hold = share.hold({ group: strangers, address: socket.remoteAddress ?? 'unknown' })
  return hold.tryGrow(1) ? hold : null
}

/** A connection's place within the limit. It counts as unauthenticated until it is assigned to a party. */
export class ConnectionSlot {
  readonly #share: FairShare
  readonly #disconnect: () => void
  #hold: Hold

  constructor(socket: Socket, share: FairShare, hold: Hold) {
    this.#share = share
    this.#hold = hold
    this.#disconnect = () => socket.destroy()
    socket.once('close', () => this.#hold.release())
    this.waitForClient()
  }

  get party(): Party {
    return this.#hold.party
  }

  /** Resolves when the TLS handshake may begin. */
  handshakeTurn(): Promise<void> {
    return joinBatch(this.party, handshakeLoad)
  }

  assignTo(party: Party): void {
    const { amount } = this.#hold
    if (party.group === this.party.group) return
    this.#hold.release()
    this.#hold = this.#share.hold(party)
    this.#hold.resize(amount)
    this.waitForClient()
  }

  /** Protects the connection from being displaced while the node works on its request. */
  waitForNode(): void {
    this.#hold.stopWaiting()
  }

  waitForClient(): void {
    this.#hold.waitForClient(this.#disconnect)
  }
}
