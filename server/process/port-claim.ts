import { lookup } from 'node:dns/promises'
import { once } from 'node:events'
import { createServer, type Server } from 'node:net'
import { AnnealError } from '../../core/errors.ts'
import { formatAddress, parseAddress } from '../config/address.ts'

/**
 * Claims a port with several listeners, until the result is closed. The kernel lets any program of the same user share such a port, so two
 * servers that start at the same moment would both find it free, and each would get half of the other's clients. The
 * claim is an abstract socket, which exists once in a network namespace, as the port does.
 *
 * Errors: `internal` if another server has claimed the port.
 */
export async function claimPort(address: string): Promise<Server> {
  const { host, port } = parseAddress(address)
  const name = `\0anneal ${formatAddress({ host: (await lookup(host)).address, port })}`
  const claim = createServer((socket) => socket.destroy()).unref()
  await once(claim.listen(name), 'listening').catch((error: NodeJS.ErrnoException) => {
    const why = error.code === 'EADDRINUSE' ? 'another Anneal server uses it' : error.code
    const message = `cannot listen on ${address}: ${why}; stop that server, or choose another address`
    throw new AnnealError('internal', message, {}, error)
  })
  return claim
}
