import { once } from 'node:events'
import type { AddressInfo, Server } from 'node:net'
import { AnnealError } from '../../core/errors.ts'
import { formatAddress, parseAddress } from '../config/address.ts'

/**
 * Binds a server, and resolves with its address, which has the actual port. `clients` names them in the error.
 * Errors: `bad_parameter` if the address is malformed, in use, or not local.
 */
export async function listenOn(
  server: Server,
  address: string,
  clients: string,
  backlog = 4096
): Promise<string> {
  const { host, port } = parseAddress(address)
  server.listen({ host, port, backlog })
  await once(server, 'listening').catch((cause: NodeJS.ErrnoException) => {
    const why =
      cause.code === 'EADDRINUSE'
        ? 'the port is in use; stop the process that holds it, or choose another'
        : cause.message
    const message = `cannot listen for ${clients} on ${address}: ${why}`
    throw new AnnealError('bad_parameter', message, { address }, cause)
  })
  return formatAddress({ host, port: (server.address() as AddressInfo).port })
}
