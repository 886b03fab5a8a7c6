import { isIPv6 } from 'node:net'
import { AnnealError } from '../../core/errors.ts'

export interface Address {
  /** A host name or an IP address. IPv6 addresses have no brackets. */
  readonly host: string
  readonly port: number
}

const bracketedPattern = /^\[(?<host>[^\]]+)\]:(?<port>\d{1,5})$/u
/** A name or an IPv4 address has no white space, no control characters and none of the delimiters of a URL. */
const plainPattern = /^(?<host>[^\s\p{Cc}:/[\]@?#]+):(?<port>\d{1,5})$/u
export const portMax = 65535

/** Parses `host:port` or `[ipv6]:port`. Errors: `bad_parameter`. */
export function parseAddress(address: string): Address {
  const isBracketed = address.startsWith('[')
  const pattern = isBracketed ? bracketedPattern : plainPattern
  const { host, port } = pattern.exec(address)?.groups ?? {}
  if (host === undefined || port === undefined) throw notAnAddress(address)
  if (isBracketed && !isIPv6(host)) throw notAnAddress(address)
  if (Number(port) > portMax) throw notAnAddress(address)
  return { host, port: Number(port) }
}

function notAnAddress(text: string): AnnealError {
  const given = text.slice(0, 128)
  const detail = `${JSON.stringify(given)} is not an address; write host:port, such as 127.0.0.1:8801`
  return new AnnealError('bad_parameter', detail, { address: given })
}

/** Formats an address as `parseAddress` reads it. */
export function formatAddress({ host, port }: Address): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`
}

/** Whether only this machine can reach a `host:port`. */
export function isLoopback(address: string): boolean {
  return /^(localhost|\[::1\]|127(\.\d{1,3}){3}):\d+$/i.test(address)
}
