import { EventEmitter, once } from 'node:events'
import { createServer, type IncomingMessage } from 'node:http'
import type { AddressInfo } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { setTimeout } from 'node:timers/promises'
import { send } from '../support/http-request.ts'

/**
 * - `lose`: the node gets the request, and the client's connection is cut.
 * - `withhold`: the node gets the request, and the client gets no answer.
 * - `late`: the node gets the request, and the client gets the answer after a second.
 * - `delay`: the client's connection is cut, and the node gets the request at `deliverDelayed`.
 * - `ignore`: nothing happens.
 */
type Fault = 'lose' | 'withhold' | 'late' | 'delay' | 'ignore'

/** A proxy for one node that mistreats chosen requests. It emits the method of each request that the node has answered. */
export class LossyProxy extends EventEmitter {
  url = ''
  /** The fault for the next request of each method. */
  next: Record<string, Fault | undefined> = {}
  isSilent = false
  readonly #delayed: (() => Promise<unknown>)[] = []
  readonly #server = createServer()

  static async start(node: string): Promise<LossyProxy> {
    const proxy = new LossyProxy()
    proxy.#server.on('request', async (request: IncomingMessage, response) => {
      const { method = '', url = '' } = request
      const headers = request.headers as Record<string, string>
      const body = await buffer(request)
      const forward = () => send(node, method, url, { headers, body })
      const fault = proxy.isSilent ? 'ignore' : proxy.next[method]
      proxy.next[method] = undefined
      if (fault === 'ignore') return
      if (fault === 'delay') {
        proxy.#delayed.push(forward)
        response.destroy()
        return
      }
      const answer = await forward()
      if (fault === 'lose') response.destroy()
      if (fault === 'late') await setTimeout(1000)
      if (fault === undefined || fault === 'late')
        response.writeHead(answer.status, answer.headers).end(answer.text)
      proxy.emit(method)
    })
    await once(proxy.#server.listen(0, '127.0.0.1'), 'listening')
    proxy.url = `http://127.0.0.1:${(proxy.#server.address() as AddressInfo).port}`
    return proxy
  }

  async deliverDelayed(): Promise<void> {
    for (const forward of this.#delayed.splice(0)) await forward()
  }

  close(): void {
    this.#server.close().closeAllConnections()
  }
}
