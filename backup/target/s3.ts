import { subtle } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { AwsV4Signer } from 'aws4fetch'
import { noBytes, toHex } from '../../core/bytes.ts'
import { messageOf } from '../../core/errors.ts'
import type { S3Access } from './s3-access.ts'
import { type ByteRange, backupFailed, type FilePath, type Folder, type Target } from './target.ts'

interface Call {
  readonly method: 'GET' | 'PUT' | 'DELETE'
  readonly url: string
  readonly headers?: Readonly<Record<string, string>>
  readonly body?: Buffer<ArrayBuffer>
}

interface Answer {
  readonly status: number
  readonly body: Buffer
}

const attemptsMax = 6
const firstRetryMs = 200
/** Enough for a pack at 30 KiB a second. */
const transferTimeoutMs = 600_000
const deleteTimeoutMs = 10_000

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
  readonly #signingKeys = new Map<string, ArrayBuffer>()

  constructor(bucket: string, segments: readonly string[], access: S3Access, signal: AbortSignal) {
    this.name = ['s3:/', bucket, ...segments].join('/')
    this.#access = access
    this.#region = access.region ?? 'us-east-1'
    this.#prefix = segments.map((segment) => `${segment}/`).join('')
    this.#signal = signal
    const amazon = `s3.${this.#region}.amazonaws.com`
    // Amazon's certificate does not cover a host name with further dots.
    const atAmazon = bucket.includes('.') ? `${amazon}/${bucket}` : `${bucket}.${amazon}`
    const endpoint = access.endpoint?.replace(/\/+$/, '')
    this.#bucketUrl = endpoint === undefined ? `https://${atAmazon}` : `${endpoint}/${bucket}`
  }

  async list(folder: Folder): Promise<ReadonlyMap<string, number>> {
    const sizes = new Map<string, number>()
    const prefix = encodeURIComponent(`${this.#prefix}${folder}/`)
    for (let page = ''; ; ) {
      const url = `${this.#bucketUrl}/?list-type=2&delimiter=%2F&prefix=${prefix}${page}`
      const xml = String((await this.#call('list', folder, { method: 'GET', url })).body)
      if (!xml.includes('</ListBucketResult>')) {
        throw backupFailed(`cannot list ${this.name}: ${this.#bucketUrl} does not answer like S3`)
      }
      for (const [entry] of xml.matchAll(/<Contents>.*?<\/Contents>/gs)) {
        sizes.set(element(entry, 'Key').split('/').at(-1) ?? '', Number(element(entry, 'Size')))
      }
      if (element(xml, 'IsTruncated') !== 'true') return sizes
      const next = `&continuation-token=${encodeURIComponent(element(xml, 'NextContinuationToken'))}`
      if (next === page) throw backupFailed(`cannot list ${this.name}: the store repeats a page`)
      page = next
    }
  }

  async read(path: FilePath, range?: ByteRange): Promise<Buffer | null> {
    const headers = range ? { range: `bytes=${range.start}-${range.start + range.length - 1}` } : {}
    const answer = await this.#call('read', path, { method: 'GET', url: this.#url(path), headers })
    return answer.status === 404 ? null : answer.body
  }

  async write(path: FilePath, content: Uint8Array = noBytes): Promise<void> {
    const body = Buffer.from(content)
    // The store then refuses a body that was changed on the way.
    const digest = toHex(new Uint8Array(await subtle.digest('SHA-256', body)))
    const headers = { 'x-amz-content-sha256': digest }
    await this.#call('write', path, { method: 'PUT', url: this.#url(path), headers, body })
  }

  async remove(path: FilePath): Promise<void> {
    await this.#call('delete', path, { method: 'DELETE', url: this.#url(path) })
  }

  #url(path: FilePath): string {
    return `${this.#bucketUrl}/${encodeURIComponent(this.#prefix + path).replaceAll('%2F', '/')}`
  }

  /** Retries network errors and server errors. Resolves on success, and for a missing object. */
  async #call(verb: string, path: string, call: Call): Promise<Answer> {
    for (let attempt = 1; ; attempt++) {
      const answer = await this.#send(call).catch(reasonOf)
      const isAnswered = typeof answer !== 'string'
      if (isAnswered && isAccepted(call, answer)) return answer
      const mayPass = !isAnswered || [408, 429, 500, 502, 503, 504].includes(answer.status)
      if (!mayPass || attempt === attemptsMax || this.#signal.aborted) {
        const reason = isAnswered ? describeRefusal(answer) : `${this.#bucketUrl}: ${answer}`
        throw backupFailed(`cannot ${verb} ${this.name}/${path}: ${reason}`)
      }
      await sleep(firstRetryMs * 2 ** (attempt - 1))
    }
  }

  async #send({ method, url, headers = {}, body }: Call): Promise<Answer> {
    const scope = { service: 's3', region: this.#region, cache: this.#signingKeys }
    const signed = await new AwsV4Signer({ ...this.#access, ...scope, method, url, headers }).sign()
    const signal =
      method === 'DELETE'
        ? AbortSignal.timeout(deleteTimeoutMs)
        : AbortSignal.any([this.#signal, AbortSignal.timeout(transferTimeoutMs)])
    const init = { method, headers: signed.headers, body: body ?? null, signal }
    const response = await fetch(signed.url, { ...init, redirect: 'manual' })
    return { status: response.status, body: Buffer.from(await response.arrayBuffer()) }
  }
}

function isAccepted({ method }: Call, answer: Answer): boolean {
  if (answer.status >= 200 && answer.status < 300) return true
  return method !== 'PUT' && answer.status === 404 && codeOf(answer) === 'NoSuchKey'
}

/** Only the code of an error is shown. The rest of it may quote the signed request, with the session token. */
function describeRefusal(answer: Answer): string {
  const code = codeOf(answer)
  const known = Object.hasOwn(advice, code) ? advice[code] : undefined
  const hint = answer.status === 507 ? fullAdvice : known
  return `the store answered ${answer.status} ${code}`.trim() + (hint ? `; ${hint}` : '')
}

function codeOf({ body }: Answer): string {
  return /<Code>(\w{1,64})<\/Code>/.exec(body.toString('utf8', 0, 4096))?.[1] ?? ''
}

/** `fetch` hides the network error in `cause`. */
function reasonOf(thrown: unknown): string {
  const cause = thrown instanceof Error ? thrown.cause : undefined
  return messageOf(cause ?? '') || messageOf(thrown)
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
