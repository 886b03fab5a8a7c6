import { Socket } from 'node:net'

/** Detects that the remote end is alive, even during the transfer of one large message. */
export class SocketWatch {
  readonly #socket: Socket
  #bytesRead = 0
  #bytesTaken = 0
  #wasFull = false

  constructor(socket: Socket) {
    // A TLS socket shows no progress within a large write, but the TCP socket below it does.
    const below: unknown = Reflect.get(socket, '_parent')
    this.#socket = below instanceof Socket ? below : socket
  }

  /**
   * Whether, since the last call, data arrived or a full send buffer drained, which takes an acknowledgement from the
   * remote end. Reads alone are not enough: Node.js does not read from an HTTP/2 socket during a write.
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

/** Bytes not yet handed to the kernel. Node.js has no public API for this; 0 if unavailable. */
function waitingBytes(socket: Socket): number {
  const handle: unknown = Reflect.get(socket, '_handle')
  const bytes = typeof handle === 'object' && handle && Reflect.get(handle, 'writeQueueSize')
  return typeof bytes === 'number' ? bytes : 0
}
