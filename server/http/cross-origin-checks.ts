/** Keeps the web pages that an operator visits from using the operator's access to a node. */

import type { IncomingMessage } from 'node:http'
import { isIP } from 'node:net'
import { hostname } from 'node:os'
import { AnnealError } from '../../core/errors.ts'
import type { Config } from '../config/schema.ts'

/** Names that the public DNS cannot resolve, so that no web site can own them. */
const privateName = /^[^.]+$|\.(localhost|internal|svc|cluster\.local|home\.arpa)$/
const shownCharactersMax = 100

/**
 * Refuses a request that changes something if a browser has sent it for a page of another origin. A browser sends a
 * simple POST to any site without a preflight. Other clients send neither `Sec-Fetch-Site` nor `Origin`.
 */
export function checkOrigin(
  { method, headers }: IncomingMessage,
  allowedHosts: readonly string[]
): void {
  if (method === 'GET' || method === 'HEAD') return
  const { origin, 'sec-fetch-site': site = 'none' } = headers
  // A browser sends `Sec-Fetch-Site` only to HTTPS and to loopback addresses.
  if (site === 'same-origin' || (site === 'none' && origin === undefined)) return
  const from = /^https?:\/\/(.+)$/.exec(origin ?? '')?.[1]?.toLowerCase()
  // A page cannot set `X-Forwarded-Host` without a preflight, which this node grants only to `http.cors.origins`.
  const own = [headers.host, headers['x-forwarded-host'], ...allowedHosts]
  const isOwn = own.some((host) => typeof host === 'string' && host.toLowerCase() === from)
  if (site === 'none' && isOwn) return
  const page = origin === undefined ? 'another site' : shown(origin)
  throw new AnnealError(
    'forbidden',
    `a web page of ${page} may not change anything on this node; to admit an application, add its origin to http.cors.origins; if the page is this node's dashboard behind a proxy, pass the Host header on, or add the proxy's host and port to http.allowedHosts`
  )
}

/**
 * Returns the check of the `Host` header for the requests that need no access token. A web site can resolve its own name to the
 * address of a node (DNS rebinding). The browser then takes the node for that site, and lets the page read and write.
 */
export function hostCheck(
  config: Config,
  memberAddresses: () => readonly string[]
): (host: string) => void {
  const { http, advertiseHttp } = config.node
  const patterns = [hostname(), http, advertiseHttp ?? http, ...config.http.allowedHosts].map(
    nameOf
  )
  const isKnown = (name: string) =>
    isIP(name) !== 0 ||
    privateName.test(name) ||
    patterns.some((one) => one === name || (one.startsWith('*') && name.endsWith(one.slice(1)))) ||
    memberAddresses().some((address) => nameOf(address) === name)
  return (host) => {
    if (host !== '' && !isKnown(nameOf(host))) {
      throw new AnnealError(
        'forbidden',
        `without an access token, this node does not answer to the name ${shown(host)}, which a web site could own: use its IP address, add the name to http.allowedHosts, or set http.auth.rootTokenFile and leave http.auth.metrics on`
      )
    }
  }
}

/** Whether a request needs no `hostCheck`, because it needs a token or is a probe. The metrics name buckets and tokens. */
export function isServedUnderAnyName(
  { url = '' }: Pick<IncomingMessage, 'url'>,
  auth: Pick<Config['http']['auth'], 'rootTokenFile' | 'metrics'>
): boolean {
  if (/^\/(livez|readyz)(\?|$)/.test(url)) return true
  // The router also takes a path with escapes, and an absolute URL.
  const mayBeMetrics = !/^\/(kv|buckets|admin)\//.test(url) && /metrics|%/.test(url)
  return auth.rootTokenFile !== null && (auth.metrics || !mayBeMetrics)
}

/** The host of `host:port`, in lower case and without brackets or a final dot. */
function nameOf(host: string): string {
  const name = host.toLowerCase().replace(/:\d*$/, '')
  return name.startsWith('[') ? name.slice(1, -1) : name.replace(/\.$/, '')
}

function shown(header: string): string {
  return JSON.stringify(header.slice(0, shownCharactersMax))
}
