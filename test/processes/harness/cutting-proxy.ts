import { once } from 'node:events'
import { createServer, get } from 'node:http'
import type { AddressInfo } from 'node:net'

/** A proxy for GET requests. It cuts its first stream after the headers, and every later one after one event. */
export async function startCuttingProxy(target: string): Promise<{ url: string } & Disposable> {
  let streams = 0
  const server = createServer(({ url, headers }, response) => {
    const upstream = get(target + url, { headers }, (answer) => {
      response.writeHead(answer.statusCode ?? 502, answer.headers).flushHeaders()
      if (answer.headers['content-type'] !== 'text/event-stream') return void answer.pipe(response)
      const cutAfter = (text: string) => {
        answer.destroy()
        response.write(text, () => response.socket?.end())
      }
      if (streams++ === 0) return cutAfter('')
      let text = ''
      answer.setEncoding('utf8').on('data', (chunk: string) => {
        text += chunk
        const [upToEvent] = /^.*?\ndata: .*?\n\n/s.exec(text) ?? []
        if (upToEvent !== undefined) cutAfter(upToEvent)
      })
    })
    upstream.on('error', () => response.destroy())
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    [Symbol.dispose]: () => server.close().closeAllConnections()
  }
}
