import { connect, isIP, type Socket } from 'node:net'
import { codeOf } from '../../../core/errors.ts'
import type { DialStep } from '../../../core/ports.ts'
import { type TlsEndpoint, untilEvent } from '../../tls/endpoint.ts'

/** How a peer can be reached. */
export interface Route {
  readonly ip: string
  readonly port: number
  readonly usesTls: boolean
}

interface Examination {
  readonly host: string
  readonly port: number
  readonly ips: readonly string[]
  readonly tls: TlsEndpoint | null
  readonly onStep: (step: DialStep) => void
  /** Gets each new socket, so that the caller can destroy it. */
  readonly onSocket: (socket: Socket) => void
}

/** Every HTTP/2 server answers this with its settings. */
const clientPreface = 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'

/**
 * Waits on an ordinary socket until a peer answers at one of its addresses. A dial does this after a failure,
 * because gRPC neither says why a dial fails nor lets go of a socket whose peer is silent.
 *
 * Errors: TlsRefusal, or that of the socket.
 */
export async function examinePeer({
  host,
  port,
  ips,
  tls,
  onStep,
  onSocket
}: Examination): Promise<Route> {
  onStep('the TCP connection')
  const addresses = ips.map((address) => ({ address, family: isIP(address) }))
  const tcp = connect({
    host,
    port,
    autoSelectFamily: true,
    lookup: (_name, _options, done) => done(null, addresses)
  })
  onSocket(tcp)
  await untilEvent(tcp, 'connect').catch((thrown) => {
    throw new Error(
      `${host}:${port} is unreachable, or has refused the TCP connection (${codeOf(thrown)})`
    )
  })
  const ip = tcp.remoteAddress ?? host
  if (tls !== null) onStep('TLS')
  const socket = tls === null ? tcp : await tls.dial(tcp, host, onSocket)
  // Null stands for a peer that has answered, but not with TLS.
  if (socket === null) return { ip, port, usesTls: false }
  onStep('the handshake')
  socket.write(clientPreface)
  await untilEvent(socket, 'readable')
  socket.destroy()
  return { ip, port, usesTls: tls !== null }
}
