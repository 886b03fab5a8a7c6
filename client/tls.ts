import { environment, nodeModule, readTextFile } from './node-modules.ts'

/** PEM texts for HTTPS in Node.js. A browser uses its own authorities and certificates instead. */
export interface TlsOptions {
  /** The authorities to trust, instead of the public ones. */
  readonly ca?: string | undefined
  /** A client certificate, for nodes with `http.tls.clientAuth`. */
  readonly cert?: string | undefined
  readonly key?: string | undefined
}

const idleConnectionMs = 30_000

/** Reads the files that ANNEAL_CACERT, ANNEAL_CLIENT_CERT and ANNEAL_CLIENT_KEY name. Throws TypeError if it cannot. */
export function tlsFromEnvironment(env = environment): TlsOptions {
  const read = (variable: string): string | undefined => {
    const path = env[variable]
    if (!path) return undefined
    // The error for a missing file would quote the text, which may be a private key.
    if (path.includes('-----')) throw new TypeError(`${variable} takes a path, not PEM text`)
    return explained(`${variable} cannot be read`, () => readTextFile(path))
  }
  return {
    ca: read('ANNEAL_CACERT'),
    cert: read('ANNEAL_CLIENT_CERT'),
    key: read('ANNEAL_CLIENT_KEY')
  }
}

/** Returns the HTTPS agent for these certificates, if there are any. Throws TypeError if they are unusable. */
export function agentFor(tls: TlsOptions): object | undefined {
  const { ca, cert, key } = tls
  if (ca === undefined && cert === undefined && key === undefined) return undefined
  if (ca?.includes('-----END CERTIFICATE-----') === false) {
    throw new TypeError('the CA (ANNEAL_CACERT or tls.ca) has no certificate in PEM format')
  }
  const pair =
    'the client certificate and its key (ANNEAL_CLIENT_CERT and ANNEAL_CLIENT_KEY, or tls)'
  if (!cert !== !key) throw new TypeError(`${pair} are needed together`)
  const { createSecureContext } = nodeModule('node:tls')
  const secureContext = explained(`${pair} cannot be used`, () => createSecureContext(tls))
  const { Agent } = nodeModule('node:https')
  return new Agent({ secureContext, keepAlive: true, timeout: idleConnectionMs })
}

function explained<T>(problem: string, attempt: () => T): T {
  try {
    return attempt()
  } catch (cause) {
    throw new TypeError(`${problem}: ${cause instanceof Error ? cause.message : cause}`, { cause })
  }
}
