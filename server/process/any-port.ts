import { once } from 'node:events'
import { createServer, type Server } from 'node:net'
import { formatAddress, parseAddress } from '../config/address.ts'

/**
 * Replaces port 0 with a free port, because a node advertises its addresses before it listens. An address that cannot
 * be bound is returned unchanged, and fails later with a proper error.
 */
export async function withAnyPorts(addresses: readonly string[]): Promise<string[]> {
  // Hold all ports until the last one is chosen, so that they differ.
  const servers: Server[] = []
  const chosen = await Promise.all(
    addresses.map(async (address) => {
      const { host, port } = parseAddress(address)
      if (port !== 0) return address
      const server = createServer()
      servers.push(server)
      await once(server.listen({ host, port, exclusive: true }), 'listening').catch(() => {})
      const bound = server.address()
      if (bound === null || typeof bound === 'string') return address
      return formatAddress({ host, port: bound.port })
    })
  )
  await Promise.all(servers.map((server) => server.listening && once(server.close(), 'close')))
  return chosen
}
