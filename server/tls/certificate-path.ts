import { X509Certificate } from 'node:crypto'
import { rootCertificates } from 'node:tls'

/** A certificate, and the file in which the operator finds it. */
export interface FiledCertificate {
  readonly certificate: X509Certificate
  readonly file: string
}

/** The contents of a certificate file. The node's own certificate comes first. */
export type Chain = readonly [FiledCertificate, ...FiledCertificate[]]

interface PathInputs {
  readonly chain: Chain
  /** The contents of the CA file. */
  readonly authorities: readonly FiledCertificate[]
  /** Whether the listener checks client certificates against the CA file. */
  readonly verifiesClients: boolean
}

/** The time from which connections fail, and the certificate that causes it. */
interface Expiry {
  readonly endMs: number
  readonly name: string
}

/** The state of the path from the node's certificate to its root. */
export interface PathReport {
  /** The end of the whole path. */
  readonly expiry: Expiry
  /** The end of the authorities on the path. Null if the files have none. */
  readonly caExpiry: Expiry | null
  /** Names a certificate on the path that is out of date, with advice. Null if there is none. */
  readonly outOfDate: string | null
  /** Whether that certificate is not valid yet. */
  readonly isEarly: boolean
  /** Says what the CA file lacks to complete the path, with advice. Null if the path is complete. */
  readonly gap: string | null
  /** Describes the other certificates of the files that are out of date. */
  readonly ignored: readonly string[]
}

/** A certificate, followed by its issuer, the issuer of that, and so on. */
type Path = readonly FiledCertificate[]

const depthMax = 16
const nameLengthMax = 200

/**
 * Finds the path on which a client verifies the node's certificate, and reports when that path expires. It assumes that
 * the client trusts the CA file, or else the public authorities.
 */
export function judgePath(inputs: PathInputs, nowMs: number): PathReport {
  const { chain, authorities, verifiesClients } = inputs
  const [leaf] = chain
  const isValid = (link: FiledCertificate) => isValidAt(link, nowMs)
  const ownPath = pathAt(chain, authorities, nowMs)
  const isVouchedFor = isAnchored(ownPath, authorities)
  const isSound = isVouchedFor && ownPath.every(isValid)
  const trusted = isSound ? authorities : (publicRootsOf(chain, nowMs) ?? authorities)
  const path = usedPath(chain, trusted, nowMs)

  // A CA file that does not vouch for the node may be there for the certificates of clients. Its expiry then counts too.
  const hasClientCa = verifiesClients && !isVouchedFor
  const endingCas = [
    breakingAuthority(path, chain, trusted, nowMs),
    hasClientCa ? clientAuthority(authorities, nowMs) : undefined
  ].filter((link) => link !== undefined)
  const firstCa = firstToEnd(endingCas)
  const locksClientsOut = hasClientCa && !authorities.some(isValid)
  const needed = locksClientsOut ? [...path, ...authorities] : path
  const stale = needed.findLast((link) => !isValid(link))
  const ignored = [...chain, ...authorities].filter(
    (link) => !isValid(link) && !needed.includes(link)
  )
  return {
    expiry: expiryOf(firstCa !== undefined && endOf(firstCa) <= endOf(leaf) ? firstCa : leaf),
    caExpiry: firstCa === undefined ? null : expiryOf(firstCa),
    outOfDate: stale === undefined ? null : explainOutOfDate(stale, leaf, nowMs),
    isEarly: stale !== undefined && nowMs < endOf(stale),
    gap: isVouchedFor ? null : explainGap(ownPath.at(-1) ?? leaf),
    ignored: ignored.map((link) => `${nameIn(link)} ${whyInvalid(link, nowMs)}`)
  }
}

/** Identifies a certificate in a message. */
function nameOf({ subject, subjectAltName, serialNumber }: X509Certificate): string {
  return `${quoted(subject || subjectAltName)} (serial ${serialNumber.slice(0, nameLengthMax)})`
}

/** Describes the certificate that a peer or a client has shown. */
export function describeShown(certificate: X509Certificate): string {
  const { issuer, validFrom, validTo } = certificate
  return `${nameOf(certificate)}, issued by ${quoted(issuer)} for ${validFrom} to ${validTo}`
}

/** Identifies a certificate and its file in a message. */
export function nameIn({ certificate, file }: FiledCertificate): string {
  return `${nameOf(certificate)} in ${file}`
}

/**
 * Builds the certificate path as OpenSSL does. A trusted issuer is preferred to one from the chain, even if it has
 * expired, and the path never returns from the trusted certificates to the chain. Among equal candidates, a valid
 * issuer is preferred.
 */
function pathAt(chain: Chain, trusted: readonly FiledCertificate[], atMs: number): Path {
  let [top] = chain
  const path = [top]
  while (path.length < depthMax && !isSelfSigned(top)) {
    const child = top
    const isIssuer = (link: FiledCertificate) => !path.includes(link) && hasIssued(link, child)
    const known = trusted.filter(isIssuer)
    const issuers = known.length > 0 || trusted.includes(top) ? known : chain.filter(isIssuer)
    const next = issuers.find((link) => isValidAt(link, atMs)) ?? lastToEnd(issuers)
    if (next === undefined) break
    path.push(next)
    top = next
  }
  return path
}

/**
 * Returns the certificates that clients certainly use. Without a known root, these are only the node's certificate and
 * its intermediate issuer. An expired certificate above them may be a cross-signature or an old copy of a root, which
 * clients skip.
 */
function usedPath(chain: Chain, trusted: readonly FiledCertificate[], nowMs: number): Path {
  const path = pathAt(chain, trusted, nowMs)
  if (isAnchored(path, trusted)) return path
  const skipped = path.findIndex((link, depth) => {
    const isCertainlyUsed = depth === 0 || (depth === 1 && !isSelfSigned(link))
    return !isCertainlyUsed && !isValidAt(link, nowMs)
  })
  return skipped === -1 ? path : path.slice(0, skipped)
}

/**
 * Returns the authority whose expiry breaks the path. An authority that has a renewed copy in the files does not break
 * it. Returns undefined if the path has no authority.
 */
function breakingAuthority(
  path: Path,
  chain: Chain,
  trusted: readonly FiledCertificate[],
  nowMs: number
): FiledCertificate | undefined {
  const needsRoot = isAnchored(path, trusted)
  let first = firstToEnd(path.slice(1))
  // Each pass builds the path again for the moment at which the next authority expires.
  while (first !== undefined && endOf(first) > nowMs) {
    const atMs = endOf(first)
    const later = pathAt(chain, trusted, atMs)
    const issuers = needsRoot ? later.slice(1) : later.slice(1, path.length)
    const holds = issuers.every((link) => isValidAt(link, atMs))
    if (!holds || (needsRoot && !isAnchored(later, trusted))) break
    first = firstToEnd(issuers)
  }
  return first
}

/**
 * Returns the authority for client certificates that expires last, because the node does not know which one its clients
 * use.
 */
function clientAuthority(
  authorities: readonly FiledCertificate[],
  nowMs: number
): FiledCertificate | undefined {
  const paths = authorities.map((link) => pathAt([link], authorities, nowMs))
  const sound = paths.filter((path) => path.every((link) => isValidAt(link, nowMs)))
  // An authority that has issued another one in the file probably issues no client certificates itself.
  const parents = new Set(sound.flatMap((path) => path.slice(1)))
  const lowest = sound.filter(([link]) => link !== undefined && !parents.has(link))
  const candidates = lowest.length > 0 ? lowest : paths
  // A path ends with the first of its certificates that expires.
  const ends = candidates.map((path) => firstToEnd(path)).filter((link) => link !== undefined)
  return lastToEnd(ends)
}

/** Returns the public authorities if the chain leads to one of them, and otherwise null. */
function publicRootsOf(chain: Chain, nowMs: number): FiledCertificate[] | null {
  const roots = rootCertificates
    .map((pem) => ({ certificate: new X509Certificate(pem), file: 'the public authorities' }))
    .filter((root) => isValidAt(root, nowMs))
  return isAnchored(pathAt(chain, roots, nowMs), roots) ? roots : null
}

/** Whether the path ends in a trusted root. */
function isAnchored(path: Path, trusted: readonly FiledCertificate[]): boolean {
  const top = path.at(-1)
  if (top === undefined || !isSelfSigned(top)) return false
  return trusted.some(({ certificate }) => certificate.raw.equals(top.certificate.raw))
}

function explainOutOfDate(link: FiledCertificate, leaf: FiledCertificate, nowMs: number): string {
  const isLeaf = link === leaf
  const renewal = isLeaf
    ? 'renew it'
    : "replace it with a renewed copy, or get the node's certificate from another CA"
  const advice =
    endOf(link) <= nowMs ? renewal : "check this machine's clock, or wait until that time"
  return `the ${isLeaf ? 'certificate' : 'CA'} ${nameIn(link)} ${whyInvalid(link, nowMs)}; ${advice}`
}

function explainGap(top: FiledCertificate): string {
  if (isSelfSigned(top)) return `add the root ${nameIn(top)} to the CA file`
  const issuer = quoted(top.certificate.issuer)
  return `add ${issuer}, which issued ${nameIn(top)}, to the CA file, with every CA up to its root`
}

function whyInvalid(link: FiledCertificate, nowMs: number): string {
  const { validFromDate, validToDate } = link.certificate
  return endOf(link) <= nowMs
    ? `expired at ${validToDate.toISOString()}`
    : `is not valid before ${validFromDate.toISOString()}`
}

/** Quotes the subject or issuer of a certificate. Node.js returns an empty one as undefined. */
function quoted(name: string | undefined): string {
  return JSON.stringify((name ?? '').replaceAll('\n', ', ').slice(0, nameLengthMax))
}

function hasIssued(issuer: FiledCertificate, { certificate }: FiledCertificate): boolean {
  return (
    certificate.checkIssued(issuer.certificate) && certificate.verify(issuer.certificate.publicKey)
  )
}

function isSelfSigned({ certificate }: FiledCertificate): boolean {
  return certificate.subject === certificate.issuer && certificate.verify(certificate.publicKey)
}

function isValidAt(link: FiledCertificate, atMs: number): boolean {
  return link.certificate.validFromDate.getTime() <= atMs && atMs < endOf(link)
}

function endOf({ certificate }: FiledCertificate): number {
  return certificate.validToDate.getTime()
}

function expiryOf(link: FiledCertificate): Expiry {
  return { endMs: endOf(link), name: nameIn(link) }
}

function firstToEnd(links: readonly FiledCertificate[]): FiledCertificate | undefined {
  return links.toSorted((a, b) => endOf(a) - endOf(b)).at(0)
}

function lastToEnd(links: readonly FiledCertificate[]): FiledCertificate | undefined {
  return links.toSorted((a, b) => endOf(a) - endOf(b)).at(-1)
}
