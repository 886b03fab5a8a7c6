import { once } from 'node:events'
import { connect, isIP, type LookupFunction, type Socket } from 'node:net'
import { addAbortSignal } from 'node:stream'
import { TLSSocket } from 'node:tls'
import type { DialStep } from '../../../core/ports.ts'
import type { Address } from '../../config/address.ts'
import type { TlsEndpoint } from '../../tls/endpoint.ts'

/** The first bytes of an HTTP/2 client. A server answers them with its settings. */
const http2Preface = 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'

export interface ProbedPeer {
  /** The IP address that answered. */
  readonly ip: string
  readonly usesTls: boolean
}

/**
 * Checks on a short connection that a peer answers at one of `ips`, and learns whether it speaks TLS.
 *
 * grpc-js cannot say which certificate it has refused, and cannot fall back to a peer without TLS. A node therefore hands
 * an address to grpc-js only after this probe.
 *
 * Errors: TlsRefusal, the error of the socket, or an AbortError.
 */
export async function probePeer(
  address: Address,
  ips: readonly string[],
  tls: TlsEndpoint | null,
  signal: AbortSignal,
  onStep: (step: DialStep) => void
): Promise<ProbedPeer> {
  const sockets: Socket[] = []
  const track = (socket: Socket) => {
    sockets.push(addAbortSignal(signal, socket).on('error', () => {}))
  }
  const answers = ips.map((ip) => ({ address: ip, family: isIP(ip) }))
  const lookup: LookupFunction = (_name, _options, done) => done(null, answers)
  try {
    onStep('the TCP connection')
    const tcp = connect({ ...address, noDelay: true, autoSelectFamily: true, lookup })
    track(tcp)
    await once(tcp, 'connect')
    const ip = tcp.remoteAddress ?? address.host
    if (tls !== null) onStep('TLS')
    const socket = tls === null ? tcp : await tls.dial(tcp, address.host, track)
    onStep('the handshake')
    socket.write(http2Preface)
    const answer = await socket[Symbol.asyncIterator]().next()
    if (answer.done) throw new Error('the peer closed the connection without an answer')
    return { ip, usesTls: socket instanceof TLSSocket }
  } finally {
    for (const socket of sockets.reverse()) socket.destroy()
  }
}
