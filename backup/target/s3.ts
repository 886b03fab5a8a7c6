import { createHash } from 'node:crypto'
import { setTimeout as sleep, setImmediate as yieldTurn } from 'node:timers/promises'
import { AwsV4Signer } from 'aws4fetch'
import { noBytes } from '../../core/bytes.ts'
import { messageOf } from '../../core/errors.ts'
import { type Answer, exchange, Stalled } from './http-exchange.ts'
import type { S3Access } from './s3-access.ts'
import {
  type ByteRange,
  backupFailed,
  checkFileCount,
  type FilePath,
  type Folder,
  type Target
} from './target.ts'

interface Call {
  readonly method: 'GET' | 'PUT' | 'DELETE'
  readonly url: string
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: Uint8Array
  /** The part of the answer's body that is read. */
  readonly bytesMax: number
}

const attemptsMax = 6
const stallsMax = 2
const firstRetryMs = 200
const defaultSilenceMs = 15_000
/** A page has up to 1000 keys of up to 1 KiB. */
const pageBytesMax = 2 * 1024 * 1024
const pagesMax = 5000
const nameCharactersMax = 255
const hashedAtOnceBytes = 512 * 1024

const fullAdvice = 'the target is full; free some space and run the command again'
const advice: Readonly<Record<string, string>> = {
  AccessDenied: 'the credentials need permission to list, get, put and delete objects there',
  InvalidAccessKeyId: 'check AWS_ACCESS_KEY_ID',
  SignatureDoesNotMatch: 'check AWS_SECRET_ACCESS_KEY and AWS_REGION',
  ExpiredToken: 'renew AWS_SESSION_TOKEN',
  AuthorizationHeaderMalformed: 'check AWS_REGION',
  PermanentRedirect: 'check AWS_REGION',
  NoSuchBucket: 'create the bucket first',
  RequestTimeTooSkewed: 'correct the clock of this machine',
  QuotaExceeded: fullAdvice,
  XMinioStorageFull: fullAdvice
}

/** A prefix in a bucket of an S3-compatible store. */
export class S3Target implements Target {
  readonly name: string
  readonly #access: S3Access
  readonly #region: string
  readonly #bucketUrl: string
  /** Empty, or ends with a slash. */
  readonly #prefix: string
  readonly #signal: AbortSignal
  readonly #silenceMs: number
  readonly #signingKeys = new Map<string, ArrayBuffer>()

  constructor(
    bucket: string,
    segments: readonly string[],
    access: S3Access,
    signal: AbortSignal,
    silenceMs = defaultSilenceMs
  ) {
    this.name = ['s3:/', bucket, ...segments].join('/')
    this.#access = access
    this.#region = access.region ?? 'us-east-1'
    this.#prefix = segments.map((segment) => `${segment}/`).join('')
    this.#signal = signal
    this.#silenceMs = silenceMs
    const amazon = `s3.${this.#region}.amazonaws.com`
    // Amazon's certificate does not cover a host name with further dots.
    const atAmazon = bucket.includes('.') ? `${amazon}/${bucket}` : `${bucket}.${amazon}`
    const endpoint = access.endpoint?.replace(/\/+$/, '')
    this.#bucketUrl = endpoint === undefined ? `https://${atAmazon}` : `${endpoint}/${bucket}`
  }

  async list(folder: Folder): Promise<ReadonlyMap<string, number>> {
    const sizes = new Map<string, number>()
    const prefix = encodeURIComponent(`${this.#prefix}${folder}/`)
    const failed = (reason: string) => backupFailed(`cannot list ${this.name}/${folder}: ${reason}`)
    for (let page = '', pages = 0; pages < pagesMax; pages++) {
      const url = `${this.#bucketUrl}/?list-type=2&delimiter=%2F&prefix=${prefix}${page}`
      const call = { method: 'GET', url, bytesMax: pageBytesMax } as const
      const xml = String((await this.#call('list', folder, call)).body)
      if (!xml.includes('</ListBucketResult>'))
        throw failed(`${this.#bucketUrl} does not answer like S3`)
      for (const entry of xml.split('<Contents>').slice(1)) {
        const key = element(entry, 'Key')
        const name = key.slice(key.lastIndexOf('/') + 1).slice(0, nameCharactersMax)
        // A slice of a string would keep the whole page in memory.
        sizes.set(String(Buffer.from(name)), Number(element(entry, 'Size')))
      }
      checkFileCount(this, folder, sizes.size)
      if (element(xml, 'IsTruncated') !== 'true') return sizes
      const next = `&continuation-token=${encodeURIComponent(element(xml, 'NextContinuationToken'))}`
      if (next === page) throw failed('the store repeats a page')
      page = next
    }
    throw failed(`the listing has more than ${pagesMax} pages`)
  }

  async read(path: FilePath, { start, length }: ByteRange): Promise<Buffer | null> {
    const headers = { range: `bytes=${start}-${start + length - 1}` }
    const call = { method: 'GET', url: this.#url(path), headers, bytesMax: length } as const
    const { status, body } = await this.#call('read', path, call)
    if (status === 404) return null
    return status === 416 ? noBytes : body
  }

  async write(path: FilePath, body: Uint8Array = noBytes): Promise<void> {
    const headers = { ...(await checksumsOf(body)), 'content-length': String(body.length) }
    await this.#call('write', path, {
      method: 'PUT',
      url: this.#url(path),
      headers,
      body,
      bytesMax: 0
    })
  }

  async remove(path: FilePath): Promise<void> {
    await this.#call('delete', path, { method: 'DELETE', url: this.#url(path), bytesMax: 0 })
  }

  #url(path: FilePath): string {
    return `${this.#bucketUrl}/${encodeURIComponent(this.#prefix + path).replaceAll('%2F', '/')}`
  }

  /** Retries network errors and server errors. Resolves on success, and for a missing object or range. */
  async #call(verb: string, path: string, call: Call): Promise<Answer> {
    for (let attempt = 1, stalls = 0; ; attempt++) {
      const answer = await this.#send(call).catch((thrown: unknown) => {
        if (thrown instanceof Stalled) stalls++
        return reasonOf(thrown)
      })
      const isAnswered = typeof answer !== 'string'
      if (isAnswered && isAccepted(call, answer)) return answer
      const mayPass = !isAnswered || [408, 429, 500, 502, 503, 504].includes(answer.status)
      if (!mayPass || attempt === attemptsMax || stalls === stallsMax || this.#signal.aborted) {
        const reason = isAnswered ? describeRefusal(answer) : `${this.#bucketUrl}: ${answer}`
        throw backupFailed(`cannot ${verb} ${this.name}/${path}: ${reason}`)
      }
      await sleep(firstRetryMs * 2 ** (attempt - 1))
    }
  }

  async #send({ method, url, headers = {}, body = noBytes, bytesMax }: Call): Promise<Answer> {
    const scope = { service: 's3', region: this.#region, cache: this.#signingKeys }
    const signed = await new AwsV4Signer({ ...this.#access, ...scope, method, url, headers }).sign()
    return exchange({
      method,
      url: signed.url,
      headers: Object.fromEntries(signed.headers),
      body,
      ca: this.#access.caBundle,
      bytesMax,
      silenceMs: this.#silenceMs,
      signal: method === 'DELETE' ? null : this.#signal
    })
  }
}

/**
 * Computes the SHA-256 and the MD5 of a body. The signature covers the first, and a bucket with Object Lock refuses an
 * upload without the second.
 */
async function checksumsOf(body: Uint8Array) {
  const [sha256, md5] = [createHash('sha256'), createHash('md5')]
  for (let start = 0; start < body.length; start += hashedAtOnceBytes) {
    for (const hash of [sha256, md5]) hash.update(body.subarray(start, start + hashedAtOnceBytes))
    await yieldTurn()
  }
  return { 'x-amz-content-sha256': sha256.digest('hex'), 'content-md5': md5.digest('base64') }
}

function isAccepted({ method, headers }: Call, answer: Answer): boolean {
  if (answer.status === 416) return headers?.['range'] !== undefined
  if (answer.status >= 200 && answer.status < 300) return true
  return method !== 'PUT' && answer.status === 404 && codeOf(answer) === 'NoSuchKey'
}

/**
 * Describes an error response by its code alone. The rest of it may quote the signed request, with the session token.
 */
function describeRefusal(answer: Answer): string {
  const code = codeOf(answer)
  const known = Object.hasOwn(advice, code) ? advice[code] : undefined
  const hint = answer.status === 507 ? fullAdvice : known
  return `the store answered ${answer.status} ${code}`.trim() + (hint ? `; ${hint}` : '')
}

function codeOf({ body }: Answer): string {
  return /<Code>(\w{1,64})<\/Code>/.exec(String(body))?.[1] ?? ''
}

function reasonOf(thrown: unknown): string {
  const code = thrown instanceof Error && 'code' in thrown ? String(thrown.code) : ''
  const isDistrusted = /SELF_SIGNED|UNABLE_TO_(GET_ISSUER|VERIFY)/.test(code)
  const hint = isDistrusted ? "; set AWS_CA_BUNDLE to a file with the store's CA" : ''
  // The error for a host with several addresses has no message.
  return (messageOf(thrown) || code) + hint
}

const entities: Readonly<Record<string, string>> = {
  amp: '&',
  lt: '<',
  gt: '>',
  quot: '"',
  apos: "'"
}

/** The text of the first XML element with this name, or empty. */
function element(xml: string, name: string): string {
  const text = new RegExp(`<${name}>([^<]*)</${name}>`).exec(xml)?.[1] ?? ''
  return text.replaceAll(/&(amp|lt|gt|quot|apos);/g, (_, entity) => entities[entity] ?? '')
}
