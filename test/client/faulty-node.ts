/** A server that fails in the way that the first segment of the path names. */
import { EventEmitter } from 'node:events'
import type { RequestListener } from 'node:http'

/** Emits `request` with the socket of each request that `/frozen` holds. */
export const frozen = new EventEmitter()

const problems: Record<string, object> = {
  unstored: { code: 'overloaded', stored: false },
  unapplied: { code: 'quorum_unavailable', applied: false },
  timeout: { code: 'timeout', status: 504 }
}

const outdatedBucket = {
  name: 'b',
  type: 'siblings',
  ttl: null,
  r: null,
  w: null,
  keys: 0,
  bytes: 0
}

/** A number is the status of a proxy's error page. A name without a case of its own is the code of a 503. */
export const fail: RequestListener = (request, response) => {
  const { pathname, searchParams } = new URL(request.url ?? '', 'http://any')
  const [, fault = ''] = pathname.split('/')
  const problem = { status: 503, code: fault, ...problems[fault] }
  const later = (ms: number, run: () => void) => {
    const timer = setTimeout(run, ms)
    response.on('close', () => clearTimeout(timer))
  }
  request.resume().on('end', () => {
    if (/^\d+$/.test(fault)) return response.writeHead(Number(fault)).end('<h1>No upstream</h1>')
    // A node that is cut off fails the operations of a batch, and not the batch. These batches have one operation.
    if (fault === 'quorum_unavailable' && pathname.endsWith('/kv/batch'))
      return response.end(JSON.stringify({ results: [problem] }))
    switch (fault) {
      case 'frozen':
        return frozen.emit('request', request.socket)
      case 'reset':
        return request.socket.destroy()
      case 'late_reset':
        return later(1100, () => request.socket.destroy())
      case 'bare':
        return response.writeHead(503).end()
      case 'outdated':
        return response.writeHead(200, { 'x-cut-off': 'true' }).end(JSON.stringify(outdatedBucket))
      case 'short_waits':
        return response.writeHead(Number(searchParams.get('wait')) < 30 ? 304 : 400).end()
      case 'no_long_waits':
        return response.writeHead(Number(searchParams.get('wait')) <= 30 ? 304 : 400).end()
      case 'slow_stream':
        response.writeHead(200, { 'content-type': 'text/event-stream' }).flushHeaders()
        return later(3500, () => response.write('event: synced\nid: 1\ndata: {}\n\n'))
      default:
        return response.writeHead(problem.status).end(JSON.stringify(problem))
    }
  })
}
