import { duplexPair } from 'node:stream'
import { connect, createServer } from 'node:tls'
import { type Credentials, reasonOf } from './credentials.ts'

/** Why a node that trusts the same CA file would refuse the certificate in each role; null if it would not. */
export interface Trial {
  readonly asServer: string | null
  readonly asClient: string | null
}

/**
 * Runs a TLS handshake in memory, with the credentials on both ends. OpenSSL then checks the chain, its dates and its
 * key usages exactly as a peer will.
 */
export function trialHandshake({ options, context }: Credentials): Promise<Trial> {
  const [near, far] = duplexPair()
  const client = connect({
    socket: near,
    secureContext: context,
    rejectUnauthorized: false,
    checkServerIdentity: () => undefined
  })
  const server = createServer({ ...options, requestCert: true, rejectUnauthorized: false })
  return new Promise<Trial>((resolve) => {
    const fail = (error: Error) => resolve({ asServer: reasonOf(error), asClient: reasonOf(error) })
    client.on('error', fail)
    server.on('tlsClientError', fail).on('secureConnection', (accepted) => {
      accepted.on('error', fail)
      resolve({
        asServer: client.authorized ? null : String(client.authorizationError),
        asClient: accepted.authorized ? null : String(accepted.authorizationError)
      })
    })
    server.emit('connection', far)
  }).finally(() => {
    near.destroy()
    far.destroy()
  })
}
