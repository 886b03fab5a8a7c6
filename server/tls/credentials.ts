import { createPrivateKey, X509Certificate } from 'node:crypto'
import { createSecureContext, type SecureContext, type SecureContextOptions } from 'node:tls'
import { pollSmallFile } from '../config/small-file.ts'
import type { TlsFiles } from '../config/tls-settings.ts'
import { type Chain, type FiledCertificate, nameIn } from './certificate-path.ts'

/** The contents of a listener's files. */
export interface PemTexts {
  readonly cert: string
  readonly key: string
  readonly ca: string | null
}

/** A certificate chain, its key and the trusted authorities, after they have passed all checks. */
export interface Credentials {
  readonly texts: PemTexts
  readonly leaf: X509Certificate
  readonly options: SecureContextOptions
  readonly context: SecureContext
  readonly chain: Chain
  readonly authorities: readonly FiledCertificate[]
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

/** Reads the PEM files of a listener. Errors: TlsFileError. */
export async function readTexts({ cert, key, ca }: TlsFiles): Promise<PemTexts> {
  if ([cert, key, ca].some((path) => path?.includes('-----'))) {
    // The error for a missing file would quote the text, which may be a private key.
    throw new TlsFileError('the settings take the paths of files, not PEM text')
  }
  const read = (path: string) =>
    pollSmallFile(path).catch(({ message }: Error) => {
      throw new TlsFileError(`${path} cannot be read: ${message}`)
    })
  return { cert: await read(cert), key: await read(key), ca: ca === null ? null : await read(ca) }
}

/** Parses and checks the PEM files. Errors: TlsFileError for a file that is incomplete or does not match the others. */
export function parseCredentials(files: TlsFiles, texts: PemTexts): Credentials {
  const chain = certificatesIn(files.cert, texts.cert)
  const authorities = texts.ca === null ? [] : certificatesIn(files.ca ?? '', texts.ca)
  const keyProblem = `${files.key} has no complete, unencrypted private key in PEM format; check the path, or convert the key with \`openssl pkey\``
  // Without a passphrase, OpenSSL would ask for one on the terminal.
  const privateKey = orRefuse(keyProblem, () =>
    createPrivateKey({ key: texts.key, passphrase: '' })
  )
  const owner = chain.find(({ certificate }) => certificate.checkPrivateKey(privateKey))
  if (owner !== chain[0]) {
    const advice =
      owner === undefined
        ? 'install the certificate and the key that were made together'
        : `move ${nameIn(owner)} to the top of the file`
    throw new TlsFileError(
      `${files.key} is not the key of the certificate ${nameIn(chain[0])}; ${advice}`
    )
  }
  const { cert, key, ca } = texts
  // Without a CA file no client is verified, so the public authorities need not be loaded.
  const options = { ...protocol, cert, key, ca: ca ?? [] }
  return {
    texts,
    leaf: chain[0].certificate,
    options,
    context: orRefuse(`${nameIn(chain[0])} cannot be used; replace it`, () =>
      createSecureContext(options)
    ),
    chain,
    authorities
  }
}

/**
 * Parses all certificates of a file, and rejects a broken one. OpenSSL would silently ignore the rest of the file, and
 * half a list of authorities would lock peers out.
 */
function certificatesIn(path: string, text: string): Chain {
  if (/^-/m.test(text.replaceAll(pemBlock, ''))) {
    throw new TlsFileError(`${path} has an incomplete PEM block; copy the whole file again`)
  }
  const [first, ...rest] = [...text.matchAll(pemBlock)]
    .filter(([, label]) => label === 'CERTIFICATE')
    .map(([pem], index) => {
      const problem = `${path} has a damaged certificate at position ${index + 1}; replace or remove it`
      return { certificate: orRefuse(problem, () => new X509Certificate(pem)), file: path }
    })
  if (first === undefined) {
    const advice = 'check the path, or convert the file with `openssl x509`'
    throw new TlsFileError(`${path} has no certificate in PEM format; ${advice}`)
  }
  return [first, ...rest]
}

function orRefuse<T>(problem: string, parse: () => T): T {
  try {
    return parse()
  } catch (thrown) {
    throw new TlsFileError(`${problem} (${shortReasonOf(thrown)})`)
  }
}

/** The short reason of an OpenSSL error, whose message also has codes and source lines. */
export function shortReasonOf(thrown: unknown): string {
  if (!(thrown instanceof Error)) return String(thrown)
  const isOpenSsl = 'library' in thrown && 'reason' in thrown
  return isOpenSsl ? String(thrown.reason) : thrown.message
}
