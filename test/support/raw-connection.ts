import { once } from 'node:events'
import { connect, type Socket } from 'node:net'

const answerSeconds = 60

/** A TCP connection for input that no HTTP client would send. It buffers everything it receives. */
export class RawConnection {
  readonly socket: Socket
  #received = ''
  #isClosed = false
  #look: () => void = () => {}

  private constructor(socket: Socket) {
    this.socket = socket
    socket.setEncoding('latin1')
    socket.on('data', (text: string) => {
      this.#received += text
      this.#look()
    })
    // Some tests expect a reset, and observe it through `closed`.
    socket.on('error', () => {})
    socket.once('close', () => {
      this.#isClosed = true
      this.#look()
    })
  }

  /** With `allowHalfOpen`, the client can keep sending after the server's FIN. `first` is sent as soon as the connection is made. */
  static async open(url: string, allowHalfOpen = false, first = ''): Promise<RawConnection> {
    const { hostname, port } = new URL(url)
    const socket = connect({ port: Number(port), host: hostname, allowHalfOpen })
    const connection = new RawConnection(socket)
    if (first !== '') socket.write(first)
    await once(socket, 'connect')
    return connection
  }

  get received(): string {
    return this.#received
  }

  send(bytes: string | Uint8Array): this {
    if (this.socket.writable) this.socket.write(bytes)
    return this
  }

  /** Resolves with everything received once the server closes the connection. Rejects after 15 seconds. */
  async closed(): Promise<string> {
    await this.#until(() => this.#isClosed)
    return this.#received
  }

  /** Resolves once `text` has arrived `times` times. Rejects on a close, or after 15 seconds. */
  async receivedTimes(text: string, times: number): Promise<string> {
    await this.#until(() => this.#received.split(text).length > times)
    return this.#received
  }

  destroy(): void {
    this.socket.destroy()
  }

  #until(condition: () => boolean): Promise<void> {
    return new Promise((resolve, reject) => {
      const said = () => JSON.stringify(this.#received.slice(-500))
      const finish = (failure: string | null) => {
        clearTimeout(timer)
        this.#look = () => {}
        if (failure === null) resolve()
        else reject(new Error(`${failure} after ${said()}`))
      }
      const timer = setTimeout(
        () => finish(`nothing more in ${answerSeconds} s`),
        answerSeconds * 1000
      )
      this.#look = () => {
        if (condition()) finish(null)
        else if (this.#isClosed) finish('closed')
      }
      this.#look()
    })
  }
}
