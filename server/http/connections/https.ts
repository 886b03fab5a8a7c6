import type { IncomingMessage, Server } from 'node:http'
import type { Socket } from 'node:net'
import { AnnealError } from '../../../core/errors.ts'
import type { Node } from '../../node/node.ts'
import { clientCertificateProblem } from '../../tls/client-certificate.ts'
import type { TlsEndpoint } from '../../tls/endpoint.ts'
import { connectionOf } from './connection.ts'
import { closingResponse } from './malformed-request.ts'

/**
 * Puts TLS between an HTTP server's listener and its parser. Unlike `https.Server`, one port can then serve both
 * protocols. The server emits `connection` for each TCP socket, and `secureConnection` for each TLS socket.
 */
export function serveHttps(server: Server, endpoint: TlsEndpoint): void {
  const detail = 'this port takes only HTTPS: use a URL that starts with https://'
  const plainReply = closingResponse(new AnnealError('bad_request', detail))
  const parsers = server.listeners('connection')
  server.removeAllListeners('connection').on('connection', (socket) => {
    const serve = (ready: Socket) => {
      if (ready !== socket) server.emit('secureConnection', ready)
      for (const parse of parsers) parse.call(server, ready)
    }
    endpoint.accept(socket, serve, plainReply, () => connectionOf(socket).handshakeTurn())
  })
}

/** Returns the refusal of a request that needs a client certificate and has none, and otherwise null. */
export function certificateRefusal({ config }: Node, request: IncomingMessage): AnnealError | null {
  const problem = config.http.tls.clientAuth ? clientCertificateProblem(request.socket) : null
  if (problem === null || /^\/(livez|readyz)(\?|$)/.test(request.url ?? '')) return null
  const advice = "send one from the cluster's CA (ANNEAL_CLIENT_CERT and ANNEAL_CLIENT_KEY)"
  return new AnnealError('unauthenticated', `${problem}: ${advice}`)
}
