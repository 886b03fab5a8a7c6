import { Socket } from 'node:net'

/** Detects that the remote end is alive, even during the transfer of one large message. */
export class SocketWatch {
  readonly #socket: Socket
  #bytesRead = 0
  #bytesTaken = 0
  #wasFull = false

  constructor(socket: Socket) {
    this.#socket = tcpSocketOf(socket)
  }

  /**
   * Whether, since the last call, data arrived or a full send buffer drained, which takes an acknowledgement from the
   * remote end. Reads alone are not enough: Node.js does not read from an HTTP/2 socket during a write.
   */
  hasMoved(): boolean {
    const { bytesRead, bytesWritten } = this.#socket
    const waiting = waitingBytes(this.#socket)
    const taken = bytesWritten - waiting
    const wasTaken = this.#wasFull && taken > this.#bytesTaken
    const hasMoved = wasTaken || bytesRead > this.#bytesRead
    this.#bytesRead = bytesRead
    this.#bytesTaken = taken
    this.#wasFull = waiting > 0
    return hasMoved
  }
}

/** The TCP socket below a TLS socket, or the socket itself. Only it shows progress within a large write. */
export function tcpSocketOf(socket: Socket): Socket {
  const below: unknown = Reflect.get(socket, '_parent')
  return below instanceof Socket ? below : socket
}

/** The bytes that the kernel has taken from a socket so far. */
export function bytesTaken(socket: Socket): number {
  const tcp = tcpSocketOf(socket)
  return tcp.bytesWritten - waitingBytes(tcp)
}

/** Bytes not yet handed to the kernel. Node.js has no public API for this; 0 if unavailable. */
function waitingBytes(socket: Socket): number {
  const handle: unknown = Reflect.get(socket, '_handle')
  const bytes = typeof handle === 'object' && handle && Reflect.get(handle, 'writeQueueSize')
  return typeof bytes === 'number' ? bytes : 0
}
