import type { Socket } from 'node:net'
import { TLSSocket } from 'node:tls'

const problems = new WeakMap<Socket, string | null>()

/** Why the connection has no client certificate that the CA vouches for; null if it has one. */
export function clientCertificateProblem(socket: Socket): string | null {
  if (!problems.has(socket)) problems.set(socket, problemOf(socket))
  return problems.get(socket) ?? null
}

function problemOf(socket: Socket): string | null {
  // Node.js calls a resumed TLS 1.3 session authorized even if it never had a certificate.
  if (!(socket instanceof TLSSocket) || socket.getPeerX509Certificate() === undefined) {
    return 'the connection has no client certificate'
  }
  return socket.authorized
    ? null
    : `the client certificate is refused (${socket.authorizationError})`
}
