import type { IncomingMessage, Server } from 'node:http'
import type { Socket } from 'node:net'
import { TLSSocket } from 'node:tls'
import { AnnealError } from '../../../core/errors.ts'
import type { Node } from '../../node/node.ts'
import { joinBatch } from '../../requests/gateway/tick-batching.ts'
import { describeShown } from '../../tls/certificate-path.ts'
import type { TlsEndpoint } from '../../tls/endpoint.ts'
import { connectionOf } from './connection.ts'
import { closingResponse } from './malformed-request.ts'

const certificateProblems = new WeakMap<Socket, string | null>()

/** The share of a tick that a handshake fills. The handshakes of one address thus leave time for other clients. */
const handshakeLoad = 1 / 4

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
    endpoint.accept(socket, serve, plainReply, () =>
      joinBatch(connectionOf(socket).party, handshakeLoad)
    )
  })
}

/** Returns the refusal of a request that needs a client certificate and has none, and otherwise null. */
export function certificateRefusal({ config }: Node, request: IncomingMessage): AnnealError | null {
  const problem = config.http.tls.clientAuth ? clientCertificateProblem(request.socket) : null
  if (problem === null || /^\/(livez|readyz)(\?|$)/.test(request.url ?? '')) return null
  const advice = "send one from the cluster's CA (ANNEAL_CLIENT_CERT and ANNEAL_CLIENT_KEY)"
  return new AnnealError('unauthenticated', `${problem}: ${advice}`)
}

/** Why the connection has no client certificate that the CA vouches for; null if it has one. */
function clientCertificateProblem(socket: Socket): string | null {
  if (!certificateProblems.has(socket)) certificateProblems.set(socket, problemOf(socket))
  return certificateProblems.get(socket) ?? null
}

function problemOf(socket: Socket): string | null {
  // Node.js calls a resumed TLS 1.3 session authorized even if it never had a certificate.
  const shown = socket instanceof TLSSocket ? socket.getPeerX509Certificate() : undefined
  if (!(socket instanceof TLSSocket) || shown === undefined) {
    return 'the connection has no client certificate'
  }
  if (socket.authorized) return null
  return `the client certificate is refused (${socket.authorizationError}): it is ${describeShown(shown)}`
}
