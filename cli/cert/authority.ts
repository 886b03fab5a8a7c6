// @peculiar/x509 needs this polyfill before it loads. The polyfill is global, so a node must never import this file.
import 'reflect-metadata'
import { createPrivateKey, KeyObject, randomBytes, webcrypto, X509Certificate } from 'node:crypto'
import { isIP } from 'node:net'
import * as x509 from '@peculiar/x509'

/** A certificate and its private key, in PEM. */
export interface KeyPair {
  readonly cert: string
  readonly key: string
}

export interface Validity {
  readonly fromMs: number
  readonly untilMs: number
}

export interface CertificateSubject extends Validity {
  readonly name: string
  /** The DNS names and IP addresses of a node. A certificate without any is for a client. */
  readonly hosts: readonly string[]
}

const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' }
const namePrefix = 'Anneal CA '

/** Creates a self-signed authority. Its name is unique, because two authorities share a file during a rotation. */
export function createAuthority(validity: Validity): Promise<KeyPair> {
  const { keyCertSign, cRLSign } = x509.KeyUsageFlags
  return certify(namePrefix + randomBytes(4).toString('hex'), validity, null, [
    new x509.BasicConstraintsExtension(true, 0, true),
    new x509.KeyUsagesExtension(keyCertSign | cRLSign, true)
  ])
}

/** Issues a certificate with a new key. Rejects unless `authority` comes from `createAuthority`. */
export function issueCertificate(
  authority: KeyPair,
  subject: CertificateSubject
): Promise<KeyPair> {
  const { name, hosts } = subject
  const { serverAuth, clientAuth } = x509.ExtendedKeyUsage
  const isNode = hosts.length > 0
  return certify(name, subject, authority, [
    new x509.BasicConstraintsExtension(false, undefined, true),
    new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
    new x509.ExtendedKeyUsageExtension(isNode ? [serverAuth, clientAuth] : [clientAuth]),
    ...(isNode ? [new x509.SubjectAlternativeNameExtension(hosts.map(generalName))] : [])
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

/** Makes a key and its certificate. Without an authority, the certificate is self-signed. */
async function certify(
  name: string,
  { fromMs, untilMs }: Validity,
  authority: KeyPair | null,
  extensions: readonly x509.Extension[]
): Promise<KeyPair> {
  const { publicKey, privateKey } = await webcrypto.subtle.generateKey(algorithm, true, ['sign'])
  const subject = new x509.Name([{ CN: [{ utf8String: name }] }])
  const issuer = authority === null ? { subject, publicKey, privateKey } : await signerOf(authority)
  const certificate = await x509.X509CertificateGenerator.create({
    subject,
    publicKey,
    issuer: issuer.subject,
    signingKey: issuer.privateKey,
    signingAlgorithm: algorithm,
    notBefore: new Date(fromMs),
    notAfter: new Date(untilMs),
    extensions: [
      await x509.SubjectKeyIdentifierExtension.create(publicKey),
      await x509.AuthorityKeyIdentifierExtension.create(issuer.publicKey),
      ...extensions
    ]
  })
  return {
    // OpenSSL parses every certificate before it is stored.
    cert: new X509Certificate(Buffer.from(certificate.rawData)).toString(),
    key: KeyObject.from(privateKey).export({ type: 'pkcs8', format: 'pem' }).toString()
  }
}

async function signerOf(authority: KeyPair) {
  const { subjectName, publicKey } = new x509.X509Certificate(certificateOf(authority).toString())
  const der = createPrivateKey(authority.key).export({ type: 'pkcs8', format: 'der' })
  const privateKey = await webcrypto.subtle.importKey('pkcs8', der, algorithm, false, ['sign'])
  return { subject: subjectName, publicKey, privateKey }
}

function generalName(host: string): x509.JsonGeneralName {
  if (isIP(host) === 0) return { type: 'dns', value: host }
  // A URL writes every group in hexadecimal, even those of `::ffff:10.0.0.1`.
  const value = host.includes(':') ? new URL(`http://[${host}]`).hostname.slice(1, -1) : host
  return { type: 'ip', value }
}
