import { lookup } from 'node:dns/promises'
import { once } from 'node:events'
import { readFile } from 'node:fs/promises'
import { createServer, isIPv4, type Server, SocketAddress } from 'node:net'
import { AnnealError } from '../../core/errors.ts'
import { formatAddress, parseAddress } from '../config/address.ts'

/**
 * Claims a port with several listeners, until the result is closed. The kernel lets any program of the same user share such a port, so two
 * servers that start at the same moment would both find it free, and each would get half of the other's clients. The
 * claim is an abstract socket, which exists once in a network namespace, as the port does.
 *
 * A wildcard overlaps addresses whose claims have other names. So a server makes its claim first, and then looks for the others.
 * Of two servers that start at the same moment, at least one sees the other. If both do, both are refused.
 *
 * Errors: `internal` if another server has claimed the port on an address that overlaps this one.
 */
export async function claimPort(address: string): Promise<Server> {
  const { host, port } = parseAddress(address)
  const ip = await ipOf(host)
  const name = `\0anneal ${formatAddress({ host: ip, port })}`
  const claim = createServer((socket) => socket.destroy()).unref()
  const refusal = (why: string | undefined, cause?: Error) => {
    const message = `cannot listen on ${address}: ${why}; stop that server, or choose another address`
    return new AnnealError('internal', message, {}, cause)
  }
  await once(claim.listen(name), 'listening').catch((error: NodeJS.ErrnoException) => {
    throw refusal(error.code === 'EADDRINUSE' ? 'another Anneal server uses it' : error.code, error)
  })
  const rival = (await claimedIps(port)).find((other) => covers(ip, other) || covers(other, ip))
  if (rival === undefined) return claim
  claim.close()
  throw refusal(`another Anneal server uses ${formatAddress({ host: rival, port })}`)
}

/** Resolves a host to the one spelling of its IP address. An IPv4 address that is mapped into IPv6 is that IPv4 address. */
async function ipOf(host: string): Promise<string> {
  const { address, family } = await lookup(host)
  if (family === 4) return address
  return new SocketAddress({ address, family: 'ipv6' }).address.replace(/^::ffff:(?=\d+\.)/, '')
}

/** Lists the addresses on which a port is claimed. The list is empty if the system hides its sockets. */
async function claimedIps(port: number): Promise<string[]> {
  const sockets = await readFile('/proc/self/net/unix', 'utf8').catch(() => '')
  const claims = sockets.matchAll(new RegExp(` @anneal \\[?([\\da-f.:]+)\\]?:${port}@*$`, 'gm'))
  return [...claims].map(([, ip = '']) => ip)
}

/** Whether `wildcard` is a wildcard that includes another address. A listener on `::` takes IPv4 clients too. */
function covers(wildcard: string, ip: string): boolean {
  return wildcard !== ip && (wildcard === '::' || (wildcard === '0.0.0.0' && isIPv4(ip)))
}
