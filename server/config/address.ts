import { isIPv6 } from 'node:net'
import { AnnealError } from '../../core/errors.ts'

export interface Address {
  /** A host name or an IP address. IPv6 addresses have no brackets. */
  readonly host: string
  readonly port: number
}

const pattern = /^(?:\[([^\]]+)\]|([^\s\p{Cc}:/[\]@?#]+)):(\d{1,5})$/u
export const portMax = 65535

/** Parses `host:port` or `[ipv6]:port`. Errors: `bad_parameter`. */
export function parseAddress(address: string): Address {
  const [, inBrackets, host = inBrackets, digits] = pattern.exec(address) ?? []
  const port = Number(digits)
  const isNoAddress = inBrackets !== undefined && !isIPv6(inBrackets)
  if (host === undefined || isNoAddress || port > portMax) {
    const given = address.slice(0, 128)
    const detail = `${JSON.stringify(given)} is not an address; write host:port, such as 127.0.0.1:8801`
    throw new AnnealError('bad_parameter', detail, { address: given })
  }
  return { host, port }
}

export function formatAddress({ host, port }: Address): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`
}
