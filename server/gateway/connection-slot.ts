import type { Socket } from 'node:net'
import { type FairShare, type Hold, strangers } from '../process/fair-share.ts'
import type { Party } from '../process/party-usage.ts'

/** A connection's place within the limit. It counts as unauthenticated until it is assigned to a party. */
export class ConnectionSlot {
  readonly #socket: Socket
  readonly #share: FairShare
  #hold: Hold

  /**
   * Counts a new TCP connection until it closes. At the limit, it displaces an idle connection of the party that has the
   * most. Returns null if there is no room.
   */
  static take(socket: Socket, share: FairShare): ConnectionSlot | null {
    const hold = share.hold({ group: strangers, address: socket.remoteAddress ?? 'unknown' })
    return hold.tryGrow(1) ? new ConnectionSlot(socket, share, hold) : null
  }

  private constructor(socket: Socket, share: FairShare, hold: Hold) {
    this.#socket = socket
    this.#share = share
    this.#hold = hold
    socket.once('close', () => this.#hold.release())
    this.waitForClient()
  }

  get party(): Party {
    return this.#hold.party
  }

  assignTo(party: Party): void {
    if (party.group === this.party.group) return
    // The amount is 0 if the connection has closed already.
    const { amount } = this.#hold
    this.#hold.release()
    this.#hold = this.#share.hold(party)
    this.#hold.resize(amount)
    this.waitForClient()
  }

  /** Protects the connection from being displaced while the node works on its request. */
  waitForNode(): void {
    this.#hold.stopWaiting()
  }

  /** Lets a new connection displace this one. */
  waitForClient(): void {
    this.#hold.waitForClient(() => this.#socket.destroy())
  }
}
