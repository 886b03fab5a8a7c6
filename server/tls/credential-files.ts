import { duplexPair } from 'node:stream'
import { checkServerIdentity, connect, createServer } from 'node:tls'
import { isDeepStrictEqual } from 'node:util'
import type { Log } from '../../core/ports.ts'
import { isoTime } from '../../core/wording.ts'
import type { TlsFiles } from '../config/tls-settings.ts'
import { judgePath, nameIn, type PathReport } from './certificate-path.ts'
import {
  type Credentials,
  type PemTexts,
  parseCredentials,
  readTexts,
  shortReasonOf,
  TlsFileError
} from './credentials.ts'

export interface CredentialFilesOptions {
  readonly listener: string
  readonly files: TlsFiles
  /** Whether peers use these files, so that the CA must accept the certificate for a server and for a client. */
  readonly isMutual: boolean
  /** Whether the listener checks client certificates against the CA file. */
  readonly verifiesClients: boolean
  /** The host under which the listener is advertised. */
  readonly host: string
  readonly log: Log
}

interface CheckedCredentials extends Credentials {
  /** Why the CA file does not vouch for the certificate, or null. */
  readonly distrust: string | null
  /** Whether the certificate names the advertised host. */
  readonly coversHost: boolean
  path: PathReport
}

/** Why the files are read again: the periodic `poll`, or the request of an `operator`. */
type ReloadCause = 'poll' | 'operator'

const ignoredShownMax = 10

/** Holds the credentials in force for one listener. Unusable files never replace them. */
export class CredentialFiles {
  /** Why the files on disk are not in force; null if they are. */
  failure: string | null = null
  readonly #options: CredentialFilesOptions
  #current: CheckedCredentials
  #reloading = Promise.resolve()

  private constructor(options: CredentialFilesOptions, current: CheckedCredentials) {
    this.#options = options
    this.#current = current
  }

  /** Reads and checks the files for the first time. Errors: TlsFileError. */
  static async open(options: CredentialFilesOptions): Promise<CredentialFiles> {
    const { listener, files, host, log } = options
    const checked = await check(options, await readTexts(files))
    if (!checked.coversHost) {
      const names = checked.leaf.subjectAltName ?? checked.leaf.subject
      const advice = 'issue a certificate for this host, or advertise a host that it names'
      const fields = { listener, host, names, certificate: nameIn(checked.chain[0]), advice }
      log.warn(fields, 'the certificate does not name the advertised host')
    }
    warnOfIgnored(options, checked.path)
    return new CredentialFiles(options, checked)
  }

  get current(): Credentials {
    return this.#current
  }

  /** The path on which clients verify the certificate in force. */
  get path(): PathReport {
    return this.#current.path
  }

  /**
   * Reloads the files if they have changed. A poll logs only an outcome that is new, but an operator always gets one.
   * Never rejects.
   */
  reload(cause: ReloadCause): Promise<void> {
    this.#reloading = this.#reloading.then(() => this.#reload(cause))
    return this.#reloading
  }

  async #reload(cause: ReloadCause): Promise<void> {
    const { listener, files, log } = this.#options
    this.#judgeAgainIfEnded()
    try {
      const texts = await readTexts(files)
      const isNew = !isDeepStrictEqual(texts, this.#current.texts)
      if (isNew) {
        const next = await check(this.#options, texts)
        this.#checkNotWorse(next)
        this.#current = next
        warnOfIgnored(this.#options, this.path)
      }
      if (isNew || cause === 'operator' || this.failure !== null) {
        const { leaf, path } = this.#current
        const expires = isoTime(path.expiry.endMs)
        log.info({ listener, serial: leaf.serialNumber, expires }, 'TLS files reloaded')
      }
      this.failure = null
    } catch (thrown) {
      const reason = shortReasonOf(thrown)
      if (reason !== this.failure || cause === 'operator') {
        log.error({ listener, reason }, 'TLS reload failed; the previous files stay in use')
      }
      this.failure = reason
    }
  }

  /**
   * Judges the path again once its expiry has passed. Clients may skip an expired authority, so its expiry need not be
   * an outage.
   */
  #judgeAgainIfEnded(): void {
    const { endMs } = this.path.expiry
    if (Date.now() < endMs) return
    this.#current.path = currentPathOf(this.#current, this.#options)
    if (this.path.expiry.endMs !== endMs) warnOfIgnored(this.#options, this.path)
  }

  /**
   * Throws a TlsFileError for new credentials that lose the host name or the authority of the current ones. They are most likely the
   * wrong files.
   */
  #checkNotWorse(next: CheckedCredentials): void {
    const { host } = this.#options
    const current = this.#current
    const refuse = (problem: string) =>
      new TlsFileError(
        `${problem}; the files in use do not have this fault, so restart the node if it is meant`
      )
    if (next.texts.cert === current.texts.cert) return
    if (current.coversHost && !next.coversHost) {
      throw refuse(
        `the certificate ${nameIn(next.chain[0])} does not name ${host}; issue one that does`
      )
    }
    if (current.distrust === null && next.distrust !== null) throw refuse(next.distrust)
  }
}

function currentPathOf(
  { chain, authorities }: Credentials,
  { verifiesClients }: Pick<CredentialFilesOptions, 'verifiesClients'>
): PathReport {
  return judgePath({ chain, authorities, verifiesClients }, Date.now())
}

/** A certificate is not valid yet, perhaps because the clock has not been set since the boot. */
export class NotYetValid extends TlsFileError {}

/** Parses the files, and checks that peers would accept them if peers use them. Errors: TlsFileError. */
async function check(
  options: CredentialFilesOptions,
  texts: PemTexts
): Promise<CheckedCredentials> {
  const { files, isMutual, host } = options
  const credentials = parseCredentials(files, texts)
  const path = currentPathOf(credentials, options)
  const { asServer, asClient } = await trialHandshake(credentials)
  // A certificate that is out of date is an error only if OpenSSL has found no other valid path.
  if (asServer !== null && path.outOfDate !== null)
    throw path.isEarly ? new NotYetValid(path.outOfDate) : new TlsFileError(path.outOfDate)
  const refusal = (role: string, code: string, usage: string) => {
    const advice =
      code === 'INVALID_PURPOSE'
        ? `it and its CAs must allow the extended key usage ${usage}`
        : 'check it with `openssl verify`, and have it issued again'
    const what = `the certificate ${nameIn(credentials.chain[0])} as ${role} (${code})`
    return `${files.ca} does not validate ${what}; ${path.gap ?? advice}`
  }
  const distrust = asServer === null ? null : refusal('a server', asServer, 'serverAuth')
  if (isMutual && distrust !== null) throw new TlsFileError(distrust)
  if (isMutual && asClient !== null) {
    throw new TlsFileError(refusal('a client', asClient, 'clientAuth'))
  }
  const coversHost = checkServerIdentity(host, credentials.leaf.toLegacyObject()) === undefined
  return { ...credentials, distrust, coversHost, path }
}

function warnOfIgnored({ listener, log }: CredentialFilesOptions, { ignored }: PathReport): void {
  if (ignored.length === 0) return
  const certificates = ignored.slice(0, ignoredShownMax)
  const advice = 'remove or renew them; a client whose own path needs one of them cannot connect'
  const fields = { listener, count: ignored.length, certificates, advice }
  log.warn(fields, 'the TLS files have certificates that are out of date, but not on the path')
}

/** Why a node that trusts the same CA file would refuse the certificate in each role; null if it would not. */
interface Trial {
  readonly asServer: string | null
  readonly asClient: string | null
}

/**
 * Runs a TLS handshake in memory, with the credentials on both ends. OpenSSL then checks the chain, its dates and its
 * key usages exactly as a peer will.
 */
export function trialHandshake({ options, context }: Credentials): Promise<Trial> {
  const [near, far] = duplexPair()
  const client = connect({
    socket: near,
    secureContext: context,
    rejectUnauthorized: false,
    checkServerIdentity: () => undefined
  })
  const server = createServer({ ...options, requestCert: true, rejectUnauthorized: false })
  return new Promise<Trial>((resolve) => {
    const fail = (error: Error) =>
      resolve({ asServer: shortReasonOf(error), asClient: shortReasonOf(error) })
    client.on('error', fail)
    server.on('tlsClientError', fail).on('secureConnection', (accepted) => {
      accepted.on('error', fail)
      resolve({
        asServer: client.authorized ? null : String(client.authorizationError),
        asClient: accepted.authorized ? null : String(accepted.authorizationError)
      })
    })
    server.emit('connection', far)
  }).finally(() => {
    near.destroy()
    far.destroy()
  })
}
