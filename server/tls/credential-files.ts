import { checkServerIdentity } from 'node:tls'
import { isDeepStrictEqual } from 'node:util'
import type { Log } from '../../core/ports.ts'
import type { TlsFiles } from '../config/tls-settings.ts'
import {
  type Credentials,
  type PemTexts,
  parseCredentials,
  readTexts,
  reasonOf,
  TlsFileError
} from './credentials.ts'
import { trialHandshake } from './trial-handshake.ts'

export interface CredentialFilesOptions {
  readonly listener: string
  readonly files: TlsFiles
  /** Whether peers use these files, so that the CA must accept the certificate for a server and for a client. */
  readonly isMutual: boolean
  /** The host under which the listener is advertised. */
  readonly host: string
  readonly log: Log
}

interface Checked extends Credentials {
  /** Why the CA file does not vouch for the certificate, or null. */
  readonly distrust: string | null
  readonly coversHost: boolean
}

/** The credentials in force for one listener. Files that cannot be used never replace them. */
export class CredentialFiles {
  /** Why the files on disk are not in force; null if they are. */
  failure: string | null = null
  readonly #options: CredentialFilesOptions
  #current: Checked
  #reloading = Promise.resolve()

  private constructor(options: CredentialFilesOptions, current: Checked) {
    this.#options = options
    this.#current = current
  }

  /** Errors: TlsFileError. */
  static async open(options: CredentialFilesOptions): Promise<CredentialFiles> {
    const { listener, files, host, log } = options
    const checked = await check(options, await readTexts(files))
    if (!checked.coversHost) {
      const names = checked.leaf.subjectAltName ?? checked.leaf.subject
      log.warn({ listener, host, names }, 'the certificate does not name the advertised host')
    }
    return new CredentialFiles(options, checked)
  }

  get current(): Credentials {
    return this.#current
  }

  /** Takes up the files if they have changed. A failure is logged once, and again whenever an operator asks. */
  reload(isAskedFor: boolean): Promise<void> {
    this.#reloading = this.#reloading.then(() => this.#reload(isAskedFor))
    return this.#reloading
  }

  async #reload(isAskedFor: boolean): Promise<void> {
    const { listener, files, log } = this.#options
    try {
      const texts = await readTexts(files)
      const isNew = !isDeepStrictEqual(texts, this.#current.texts)
      if (isNew) this.#current = this.#unlessWorse(await check(this.#options, texts))
      if (isNew || isAskedFor || this.failure !== null) {
        const { leaf, expiresMs } = this.#current
        const expires = new Date(expiresMs).toISOString()
        log.info({ listener, serial: leaf.serialNumber, expires }, 'TLS files reloaded')
      }
      this.failure = null
    } catch (thrown) {
      const reason = reasonOf(thrown)
      if (reason !== this.failure || isAskedFor) {
        log.error({ listener, reason }, 'TLS reload failed; the previous files stay in force')
      }
      this.failure = reason
    }
  }

  /** A certificate that loses the host name or the authority of its predecessor is most likely the wrong file. */
  #unlessWorse(next: Checked): Checked {
    const { files, host } = this.#options
    const current = this.#current
    const refuse = (problem: string) =>
      new TlsFileError(`${problem}, unlike the one in force; if that is meant, restart the node`)
    if (next.texts.cert === current.texts.cert) return next
    if (current.coversHost && !next.coversHost) {
      throw refuse(`the certificate in ${files.cert} does not name ${host}`)
    }
    if (current.distrust === null && next.distrust !== null) throw refuse(next.distrust)
    return next
  }
}

async function check(options: CredentialFilesOptions, texts: PemTexts): Promise<Checked> {
  const { files, isMutual, host } = options
  const credentials = parseCredentials(files, texts, Date.now())
  const { asServer, asClient } = await trialHandshake(credentials)
  const refusal = (role: string, code: string) =>
    `${files.ca} does not vouch for the certificate in ${files.cert} as ${role} (${code})`
  const distrust = asServer === null ? null : refusal('a server', asServer)
  if (isMutual && distrust !== null) throw new TlsFileError(distrust)
  if (isMutual && asClient !== null) {
    throw new TlsFileError(`${refusal('a client', asClient)}; it needs the key usage clientAuth`)
  }
  const coversHost = checkServerIdentity(host, credentials.leaf.toLegacyObject()) === undefined
  return { ...credentials, distrust, coversHost }
}
