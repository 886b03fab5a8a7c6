import {
  createHash,
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  type KeyObject,
  randomBytes,
  sign,
  X509Certificate
} from 'node:crypto'
import { isIP, isIPv4 } from 'node:net'
import * as der from './der.ts'

/** A certificate and its private key, in PEM. */
export interface KeyPair {
  readonly cert: string
  readonly key: string
}

export interface Validity {
  readonly fromMs: number
  readonly untilMs: number
}

export interface Subject extends Validity {
  readonly name: string
  /** The DNS names and IP addresses of a node. A certificate without any is for a client. */
  readonly hosts: readonly string[]
}

interface Signer {
  readonly name: string
  readonly key: KeyObject
}

const ids = {
  commonName: '2.5.4.3',
  subjectKeyId: '2.5.29.14',
  keyUsage: '2.5.29.15',
  subjectAltName: '2.5.29.17',
  basicConstraints: '2.5.29.19',
  authorityKeyId: '2.5.29.35',
  extendedKeyUsage: '2.5.29.37',
  serverAuth: '1.3.6.1.5.5.7.3.1',
  clientAuth: '1.3.6.1.5.5.7.3.2',
  ecdsaWithSha256: '1.2.840.10045.4.3.2'
}
const digitalSignature = der.bits(Buffer.of(0x80), 7)
const certificateAndCrlSigning = der.bits(Buffer.of(0x06), 1)
const namePrefix = 'Anneal CA '

/** Creates a self-signed authority. Its name is unique, because two authorities share a file during a rotation. */
export function createAuthority(validity: Validity): KeyPair {
  const self = { name: namePrefix + randomBytes(4).toString('hex'), key: newKey() }
  return certify(self, self, validity, [
    extension(ids.basicConstraints, der.sequence(der.booleanTrue, der.integer(Buffer.of(0))), true),
    extension(ids.keyUsage, certificateAndCrlSigning, true)
  ])
}

/** Issues a certificate with a new key. Throws unless `authority` comes from `createAuthority`. */
export function issue(authority: KeyPair, subject: Subject): KeyPair {
  const { name, hosts } = subject
  const usages = hosts.length > 0 ? [ids.serverAuth, ids.clientAuth] : [ids.clientAuth]
  const names = extension(ids.subjectAltName, der.sequence(...hosts.map(generalName)))
  const key = createPrivateKey(authority.key)
  const issuer = { name: certificateOf(authority).subject.replace(/^CN=/, ''), key }
  return certify({ name, key: newKey() }, issuer, subject, [
    extension(ids.basicConstraints, der.sequence(), true),
    extension(ids.keyUsage, digitalSignature, true),
    extension(ids.extendedKeyUsage, der.sequence(...usages.map(der.objectId))),
    ...(hosts.length > 0 ? [names] : [])
  ])
}

/** Returns the certificate that belongs to the authority's key. During a rotation its file has several. */
export function certificateOf({ cert, key }: KeyPair): X509Certificate {
  const privateKey = createPrivateKey({ key, passphrase: '' })
  const own = cert
    .split(/(?=-----BEGIN )/)
    .filter((block) => block.startsWith('-----BEGIN '))
    .map((block) => new X509Certificate(block))
    .find((one) => one.checkPrivateKey(privateKey))
  if (own === undefined) throw new Error('the key belongs to none of the certificates')
  if (!own.subject.startsWith(`CN=${namePrefix}`)) throw new Error('another program made it')
  return own
}

/** Builds and signs the structure of RFC 5280, section 4.1. */
function certify(subject: Signer, issuer: Signer, validity: Validity, more: Buffer[]): KeyPair {
  const algorithm = der.sequence(der.objectId(ids.ecdsaWithSha256))
  const version3 = der.tagged(0xa0, der.integer(Buffer.of(2)))
  const extensions = der.sequence(
    extension(ids.subjectKeyId, der.octets(keyIdOf(subject))),
    extension(ids.authorityKeyId, der.sequence(der.tagged(0x80, keyIdOf(issuer)))),
    ...more
  )
  const signed = der.sequence(
    version3,
    der.integer(Buffer.of(1, ...randomBytes(16))),
    algorithm,
    nameOf(issuer),
    der.sequence(der.time(validity.fromMs), der.time(validity.untilMs)),
    nameOf(subject),
    publicKeyOf(subject),
    der.tagged(0xa3, extensions)
  )
  const whole = der.sequence(signed, algorithm, der.bits(sign('sha256', signed, issuer.key)))
  const key = subject.key.export({ type: 'pkcs8', format: 'pem' }).toString()
  return { cert: new X509Certificate(whole).toString(), key }
}

function newKey(): KeyObject {
  return generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey
}

function publicKeyOf({ key }: Signer): Buffer {
  return createPublicKey(key).export({ type: 'spki', format: 'der' })
}

function keyIdOf(signer: Signer): Buffer {
  return createHash('sha256').update(publicKeyOf(signer)).digest().subarray(0, 20)
}

function nameOf({ name }: Signer): Buffer {
  return der.sequence(der.set(der.sequence(der.objectId(ids.commonName), der.text(name))))
}

function extension(id: string, value: Buffer, isCritical = false): Buffer {
  return der.sequence(der.objectId(id), ...(isCritical ? [der.booleanTrue] : []), der.octets(value))
}

function generalName(host: string): Buffer {
  return isIP(host) === 0 ? der.tagged(0x82, Buffer.from(host)) : der.tagged(0x87, ipBytes(host))
}

function ipBytes(address: string): Buffer {
  if (isIPv4(address)) return Buffer.from(address.split('.').map(Number))
  // A URL writes every group in hexadecimal, even those of `::ffff:10.0.0.1`.
  const [head = '', tail = ''] = new URL(`http://[${address}]`).hostname.slice(1, -1).split('::')
  const hex = (groups: string) => groups.replaceAll(/(\w+):?/g, (_, one) => one.padStart(4, '0'))
  return Buffer.from(hex(head) + hex(tail).padStart(32 - hex(head).length, '0'), 'hex')
}
