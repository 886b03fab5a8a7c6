import type { Socket } from 'node:net'
import { TLSSocket } from 'node:tls'
import { describeShown } from './certificate-path.ts'

/** The empty string means no problem. */
const certificateProblems = new WeakMap<Socket, string>()

/** Why the connection has no client certificate that the CA vouches for; null if it has one. */
export function clientCertificateProblem(socket: Socket): string | null {
  return certificateProblems.getOrInsertComputed(socket, () => problemOf(socket)) || null
}

function problemOf(socket: Socket): string {
  // Node.js calls a resumed TLS 1.3 session authorized even if it never had a certificate.
  const shown = socket instanceof TLSSocket ? socket.getPeerX509Certificate() : undefined
  if (!(socket instanceof TLSSocket) || shown === undefined) {
    return 'the connection has no client certificate'
  }
  if (socket.authorized) return ''
  return `the client certificate is refused (${socket.authorizationError}): it is ${describeShown(shown)}`
}
