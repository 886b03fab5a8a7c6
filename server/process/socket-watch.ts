import type { Socket } from 'node:net'

/** Tells by a socket whether the other side is there, also while a large message is on its way for long. */
export class SocketWatch {
  readonly #socket: Socket
  #bytesRead = 0
  #bytesTaken = 0
  #wasFull = false

  constructor(socket: Socket) {
    this.#socket = socket
  }

  /**
   * Whether since the last call something came in, or something went out that the system had had no room for: it gets room
   * only by what the other side confirms. Node.js does not read from a socket of HTTP/2 while a write to it has not ended.
   */
  hasMoved(): boolean {
    const { bytesRead, bytesWritten } = this.#socket
    const waiting = waitingBytes(this.#socket)
    const bytesTaken = bytesWritten - waiting
    const wasTaken = this.#wasFull && bytesTaken > this.#bytesTaken
    const hasMoved = wasTaken || bytesRead > this.#bytesRead
    this.#bytesRead = bytesRead
    this.#bytesTaken = bytesTaken
    this.#wasFull = waiting > 0
    return hasMoved
  }
}

/** What was written and not handed to the system yet. Node.js keeps it to itself; 0 where it has moved. */
function waitingBytes(socket: Socket): number {
  const handle: unknown = Reflect.get(socket, '_handle')
  const bytes = typeof handle === 'object' && handle && Reflect.get(handle, 'writeQueueSize')
  return typeof bytes === 'number' ? bytes : 0
}
