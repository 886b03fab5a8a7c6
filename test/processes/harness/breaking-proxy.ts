import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net'

/** A connection through the proxy. `near` leads to the dialer, and `far` to the acceptor. */
export interface Flow {
  readonly near: Socket
  readonly far: Socket
}

/** A TCP proxy between nodes, whose connections a test can close, forget or throttle. */
export class BreakingProxy {
  /** The connections whose dialer has not closed them. */
  readonly flows = new Set<Flow>()
  /** The number of connections so far. */
  accepted = 0
  /** The rate of each direction of each connection. */
  bytesPerMs = Infinity
  readonly #servers: Server[] = []

  /** Returns a new address whose connections are forwarded to `target`. Both are 127.0.0.1:PORT. */
  async forwardTo(target: string): Promise<string> {
    const server = createServer({ noDelay: true }, (near) => {
      const far = connect({ host: '127.0.0.1', port: Number(target.split(':')[1]), noDelay: true })
      const flow = { near, far }
      this.accepted++
      this.flows.add(flow)
      near.once('close', () => this.flows.delete(flow))
      this.#pipe(near, far)
      this.#pipe(far, near)
    })
    this.#servers.push(server)
    await once(server.listen(0, '127.0.0.1'), 'listening')
    return `127.0.0.1:${(server.address() as AddressInfo).port}`
  }

  /** Drops all further bytes of a connection, and hides its end from the other side. */
  forget({ near, far }: Flow): void {
    near.removeAllListeners('data')
    far.removeAllListeners('data').removeAllListeners('close')
  }

  close(): void {
    for (const { near } of this.flows) near.destroy()
    for (const server of this.#servers) server.close()
  }

  #pipe(from: Socket, to: Socket): void {
    from.on('error', () => {}).on('close', () => to.destroySoon())
    from.on('data', (bytes: Buffer) => {
      to.write(bytes)
      if (this.bytesPerMs === Infinity) return
      from.pause()
      setTimeout(() => from.resume(), bytes.length / this.bytesPerMs)
    })
  }
}
