import { once } from 'node:events'
import { connect, createServer, type Server } from 'node:net'
import { formatAddress, parseAddress } from '../config/address.ts'

/**
 * Replaces port 0 with a free port, because a node advertises its addresses before it listens. An address that cannot
 * be bound is returned unchanged, and fails later with a proper error.
 *
 * Each port accepts and closes one connection, which leaves it in TIME_WAIT. For that minute the system gives the port to
 * no other program that asks for a free one, but the node can bind it by its number.
 */
export async function withAnyPorts(addresses: readonly string[]): Promise<string[]> {
  // Hold all ports until the last one is chosen, so that they differ.
  const servers: Server[] = []
  const chosen = await Promise.all(
    addresses.map(async (address) => {
      const { host, port } = parseAddress(address)
      if (port !== 0) return address
      const server = createServer((socket) => socket.destroy())
      servers.push(server)
      await once(server.listen({ host, port, exclusive: true }), 'listening').catch(() => {})
      const bound = server.address()
      if (bound === null || typeof bound === 'string') return address
      await once(connect(bound.port, host).resume(), 'close').catch(() => {})
      return formatAddress({ host, port: bound.port })
    })
  )
  await Promise.all(servers.map((server) => server.listening && once(server.close(), 'close')))
  return chosen
}
