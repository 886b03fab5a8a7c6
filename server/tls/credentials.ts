import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto'
import { readFile } from 'node:fs/promises'
import { createSecureContext, type SecureContext, type SecureContextOptions } from 'node:tls'
import type { TlsFiles } from '../config/tls-settings.ts'

/** The contents of a listener's files. */
export interface PemTexts {
  readonly cert: string
  readonly key: string
  readonly ca: string | null
}

/** A certificate chain, its key and the trusted authorities, which were found complete and valid. */
export interface Credentials {
  readonly texts: PemTexts
  readonly leaf: X509Certificate
  readonly options: SecureContextOptions
  readonly context: SecureContext
  /** The earliest end in the chain. */
  readonly expiresMs: number
  /** The end of the chain's authority, or the latest end in the CA file if that has another. */
  readonly caExpiresMs: number | null
}

/** Why TLS files cannot be used. The message names the file. */
export class TlsFileError extends Error {}

/** TLS 1.3, and TLS 1.2 with forward secrecy and authenticated encryption. */
const protocol = {
  minVersion: 'TLSv1.2',
  ciphers: [
    'TLS_AES_128_GCM_SHA256',
    'TLS_AES_256_GCM_SHA384',
    'TLS_CHACHA20_POLY1305_SHA256',
    'ECDHE+AESGCM',
    'ECDHE+CHACHA20'
  ].join(':')
} as const

const pemBlock = /-----BEGIN ([A-Z0-9 ]+)-----[^-]*-----END \1-----/g
const readErrors = new Map([
  ['ENOENT', 'there is no such file'],
  ['EACCES', 'this user may not read it'],
  ['EISDIR', 'it is a directory']
])

/** Errors: TlsFileError. */
export async function readTexts({ cert, key, ca }: TlsFiles): Promise<PemTexts> {
  if ([cert, key, ca].some((path) => path?.includes('-----'))) {
    // The error of reading it would quote the text, which may be a key.
    throw new TlsFileError('the settings take the paths of files, not PEM text')
  }
  const read = (path: string) =>
    readFile(path, 'utf8').catch(({ code = '', message }: NodeJS.ErrnoException) => {
      throw new TlsFileError(`${path} cannot be read: ${readErrors.get(code) ?? message}`)
    })
  return { cert: await read(cert), key: await read(key), ca: ca === null ? null : await read(ca) }
}

/** Errors: TlsFileError for a file that is incomplete, out of date, or does not fit the others. */
export function parseCredentials(files: TlsFiles, texts: PemTexts, nowMs: number): Credentials {
  const chain = certificatesIn(files.cert, texts.cert)
  const [leaf] = chain
  const authorities = texts.ca === null ? [] : certificatesIn(files.ca ?? '', texts.ca)
  if (!leaf.checkPrivateKey(keyIn(files.key, texts.key))) {
    throw new TlsFileError(`${files.key} is not the key of the certificate in ${files.cert}`)
  }
  for (const { validFromDate: from, validToDate: to } of chain) {
    const what = `a certificate in ${files.cert}`
    if (to.getTime() <= nowMs) throw new TlsFileError(`${what} expired at ${to.toISOString()}`)
    if (from.getTime() > nowMs) {
      throw new TlsFileError(`${what} is not valid before ${from.toISOString()}`)
    }
  }
  const issuers = authorities.filter((one) => chain.some((link) => link.checkIssued(one)))
  const caEnds = (issuers.length > 0 ? issuers : authorities).map(endOf)
  const { cert, key, ca } = texts
  // Without a CA file no client is verified, so the public authorities need not be loaded.
  const options = { ...protocol, cert, key, ca: ca ?? [] }
  return {
    texts,
    leaf,
    options,
    context: orRefuse(`${files.cert} cannot be used`, () => createSecureContext(options)),
    expiresMs: Math.min(...chain.map(endOf)),
    caExpiresMs: caEnds.length === 0 ? null : Math.max(...caEnds)
  }
}

/** OpenSSL ignores the rest of a file from the first broken block on. Half a list of authorities would lock peers out. */
function certificatesIn(path: string, text: string): [X509Certificate, ...X509Certificate[]] {
  if (/^-/m.test(text.replaceAll(pemBlock, ''))) {
    throw new TlsFileError(`${path} has an incomplete PEM block`)
  }
  const [first, ...rest] = [...text.matchAll(pemBlock)]
    .filter(([, label]) => label === 'CERTIFICATE')
    .map(([pem]) => orRefuse(`${path} has a damaged certificate`, () => new X509Certificate(pem)))
  if (first === undefined) throw new TlsFileError(`${path} has no certificate in PEM format`)
  return [first, ...rest]
}

function keyIn(path: string, text: string): KeyObject {
  const problem = `${path} has no complete, unencrypted private key in PEM format`
  // Without a passphrase, OpenSSL would ask for one on the terminal.
  return orRefuse(problem, () => createPrivateKey({ key: text, passphrase: '' }))
}

function endOf(certificate: X509Certificate): number {
  return certificate.validToDate.getTime()
}

function orRefuse<T>(problem: string, parse: () => T): T {
  try {
    return parse()
  } catch (thrown) {
    throw new TlsFileError(`${problem} (${reasonOf(thrown)})`)
  }
}

/** The short reason of an OpenSSL error, whose message also has codes and source lines. */
export function reasonOf(thrown: unknown): string {
  if (!(thrown instanceof Error)) return String(thrown)
  const isOpenSsl = 'library' in thrown && 'reason' in thrown
  return isOpenSsl ? String(thrown.reason) : thrown.message
}
