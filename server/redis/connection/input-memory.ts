import type { Gateway } from '../../gateway/gateway.ts'
import type { Hold } from '../../process/fair-share.ts'

interface InputMemoryOptions {
  readonly gateway: Pick<Gateway, 'memory' | 'waitForMemory'>
  readonly waitMs: number
  /** Closes the connection, because the node needs its memory and the client makes no progress. */
  readonly onEvicted: () => void
  /** Called when a wait for memory has ended with room. */
  readonly onRoom: () => void
  /** Called when a wait for memory has failed. The connection must not read again. */
  readonly onNoRoom: () => void
}

/** A connection may hold this much input without booking it. The connection limit bounds the total. */
const uncountedBytes = 8 * 1024

/** Books the input of a connection: the unparsed bytes, the commands without a reply, and the open transaction. */
export class InputMemory {
  readonly #options: InputMemoryOptions
  #hold: Hold
  #waitsFor: 'client' | 'node' | 'memory' = 'node'

  constructor(hold: Hold, options: InputMemoryOptions) {
    this.#hold = hold
    this.#options = options
  }

  get hold(): Hold {
    return this.#hold
  }

  /** Releases the booked memory. The next call of `book` uses the new hold. */
  moveTo(hold: Hold): void {
    this.#hold.release()
    this.#hold = hold
    this.#waitsFor = 'node'
  }

  /**
   * Sets the size of the input, and returns whether the connection may read more. Without room it starts to wait for
   * memory. Input that waits for the client can be evicted.
   */
  book(heldBytes: number, waitsFor: 'client' | 'node'): boolean {
    if (this.#waitsFor === 'memory') return false
    const { gateway, onEvicted } = this.#options
    const hold = this.#hold
    const bytes = Math.max(0, heldBytes - uncountedBytes)
    const message = gateway.memory.message(bytes, hold.amount)
    if (bytes <= hold.amount) hold.resize(bytes)
    else if (!hold.tryReserve(bytes - hold.amount, message)) {
      void this.#waitForRoom(bytes)
      return false
    }
    if (waitsFor === 'node') hold.stopWaiting()
    else if (this.#waitsFor === 'node') hold.waitForClient(onEvicted)
    this.#waitsFor = waitsFor
    return true
  }

  async #waitForRoom(bytes: number): Promise<void> {
    const { gateway, waitMs, onRoom, onNoRoom } = this.#options
    const hold = this.#hold
    this.#waitsFor = 'memory'
    const hasRoom = await gateway.waitForMemory(hold, bytes, bytes, waitMs)
    if (hold !== this.#hold) return
    if (!hasRoom) return onNoRoom()
    this.#waitsFor = 'node'
    onRoom()
  }
}
