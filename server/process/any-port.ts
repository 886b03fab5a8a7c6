import { once } from 'node:events'
import { createServer, type Server } from 'node:net'
import { formatAddress, parseAddress } from '../config/address.ts'

/**
 * Gives those of the addresses whose port is 0, which stands for any, one that nobody uses: a node tells others where it is
 * before it listens there. An address that cannot be listened on stays as it is; whoever tries says why.
 */
export async function withAnyPorts(addresses: readonly string[]): Promise<string[]> {
  // All are held until the last one is chosen, so that they differ.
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
