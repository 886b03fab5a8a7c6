import { createHash } from 'node:crypto'
import { setImmediate as yieldTurn } from 'node:timers/promises'
import {
  DeleteObjectCommand,
  GetObjectCommand,
  ListObjectsV2Command,
  PutObjectCommand,
  type S3Client
} from '@aws-sdk/client-s3'
import { asBuffer, noBytes } from '../../core/bytes.ts'
import { messageOf } from '../../core/errors.ts'
import { mebi } from '../../core/limits.ts'
import type { S3Access } from './s3-access.ts'
import {
  bytesPerMsMin,
  createS3Client,
  isStall,
  limitResponse,
  type S3Failure,
  sendInSlices
} from './s3-client.ts'
import {
  ArchivedFile,
  backupFailed,
  checkFileCount,
  type FilePath,
  type FileRange,
  type Folder,
  type Target
} from './target.ts'

/** How long the store may send nothing before a request times out. */
const defaultSilenceMs = 15_000
/** A page has up to 1000 keys of up to 1 KiB. */
const pageBytesMax = 2 * mebi
const pagesMax = 5000
/** The buffers of the sockets hold megabytes of an upload, and a slow store may read them for this many times as long. */
const uploadSilences = 8
const rangeNotSatisfiable = 416
const insufficientStorage = 507
const nameCharactersMax = 255
/** An upload is hashed in parts of this size, so that the event loop can run in between. */
const hashedAtOnceBytes = 512 * 1024

/** The place of a middleware that sees the response before the SDK does. */
const innermost = { step: 'deserialize', priority: 'low' } as const

const notS3 = 'the endpoint does not answer like S3'
const noCredentials =
  'an S3 target needs credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY for the command or for the node, or give the node a role or a profile'
const fullAdvice = 'the target is full; free some space and run the command again'
const virtualHostAdvice =
  'the store needs the bucket in the host name: set AWS_S3_FORCE_PATH_STYLE=false'
/** What the operator can do about each error code of the store. */
const advice: Readonly<Record<string, string>> = {
  AccessDenied: 'the credentials need permission to list, get, put and delete objects there',
  InvalidAccessKeyId: 'check AWS_ACCESS_KEY_ID',
  SignatureDoesNotMatch: 'check AWS_SECRET_ACCESS_KEY and AWS_REGION',
  ExpiredToken: 'renew AWS_SESSION_TOKEN',
  AuthorizationHeaderMalformed: 'check AWS_REGION',
  PermanentRedirect: 'check AWS_REGION',
  NoSuchBucket: 'create the bucket first',
  RequestTimeTooSkewed: 'correct the clock of this machine',
  SecondLevelDomainForbidden: virtualHostAdvice,
  PathStyleDomainForbidden: virtualHostAdvice,
  VirtualHostDomainRequired: virtualHostAdvice,
  QuotaExceeded: fullAdvice,
  XMinioStorageFull: fullAdvice
}

/** A prefix in a bucket of an S3-compatible store. */
export class S3Target implements Target {
  readonly name: string
  keepsDeleted = false
  readonly #client: S3Client
  /** For large uploads. */
  readonly #uploader: S3Client
  readonly #bucket: string
  /** The start of every key in the store. It is empty, or ends with a slash. */
  readonly #prefix: string
  readonly #signal: AbortSignal
  readonly #silenceMs: number

  /** `segments` are the parts of the path within the bucket. `signal` aborts every request except a delete. */
  constructor(
    bucket: string,
    segments: readonly string[],
    access: S3Access,
    signal: AbortSignal,
    silenceMs = defaultSilenceMs
  ) {
    this.name = `s3://${[bucket, ...segments].join('/')}`
    this.#client = createS3Client(access, silenceMs, signal)
    this.#uploader = createS3Client(access, uploadSilences * silenceMs, signal)
    this.#bucket = bucket
    this.#prefix = segments.map((segment) => `${segment}/`).join('')
    this.#signal = signal
    this.#silenceMs = silenceMs
  }

  async list(folder: Folder): Promise<ReadonlyMap<string, number>> {
    const sizes = new Map<string, number>()
    const query = { Bucket: this.#bucket, Prefix: `${this.#prefix}${folder}/`, Delimiter: '/' }
    const failed = (reason: string) => backupFailed(`cannot list ${this.name}/${folder}: ${reason}`)
    let token: string | undefined
    for (let pages = 0; pages < pagesMax; pages++) {
      const command = new ListObjectsV2Command({ ...query, ContinuationToken: token })
      command.middlewareStack.add(limitResponse(pageBytesMax, this.#silenceMs), innermost)
      const page = await this.#explain('list', folder, () =>
        this.#client.send(command, this.#sendOptions())
      )
      // The SDK turns the page of another server into an empty listing, which would make every backup look deleted.
      if (page.IsTruncated === undefined && page.Name === undefined) throw failed(notS3)
      for (const { Key: key = '', Size: size = 0 } of page.Contents ?? []) {
        const name = key.slice(key.lastIndexOf('/') + 1).slice(0, nameCharactersMax)
        // The name is copied, because a slice keeps its whole page alive. A hostile store could fill the memory that way.
        sizes.set(String(Buffer.from(name)), size)
      }
      checkFileCount(this, folder, sizes.size)
      if (!page.IsTruncated) return sizes
      if (page.NextContinuationToken === token) throw failed('the store repeats a page')
      token = page.NextContinuationToken
    }
    throw failed(`the listing has more than ${pagesMax} pages`)
  }

  read(path: FilePath, { start, length }: FileRange): Promise<Buffer | null> {
    const range = `bytes=${start}-${start + length - 1}`
    const command = new GetObjectCommand({ ...this.#objectAt(path), Range: range })
    command.middlewareStack.add(limitResponse(length, this.#silenceMs), innermost)
    return this.#explain('read', path, async () => {
      try {
        const { Body: body } = await this.#client.send(command, this.#sendOptions())
        return asBuffer((await body?.transformToByteArray()) ?? noBytes)
      } catch (thrown) {
        const { Code: code, $metadata } = thrown as S3Failure
        if (code === 'NoSuchKey') return null
        if (code === 'InvalidObjectState') throw new ArchivedFile(`${this.name}/${path}`)
        // The range starts after the end of the file.
        if ($metadata?.httpStatusCode === rangeNotSatisfiable) return noBytes
        throw thrown
      }
    })
  }

  async write(path: FilePath, content: Uint8Array = noBytes): Promise<void> {
    const command = new PutObjectCommand({
      ...this.#objectAt(path),
      Body: content,
      // A bucket with Object Lock refuses an upload without it.
      ContentMD5: await md5Of(content)
    })
    command.middlewareStack.add(limitResponse(0, this.#silenceMs), innermost)
    command.middlewareStack.add(sendInSlices(content), innermost)
    const client = content.length > mebi ? this.#uploader : this.#client
    await this.#explain('write', path, () =>
      client.send(command, this.#sendOptions(content.length))
    )
  }

  async remove(path: FilePath): Promise<void> {
    const command = new DeleteObjectCommand(this.#objectAt(path))
    command.middlewareStack.add(limitResponse(0, this.#silenceMs), innermost)
    // This request has no abort signal, because a cancelled job must still release its lock.
    const deleted = await this.#explain('delete', path, () =>
      this.#client.send(command, { requestTimeout: this.#silenceMs }).catch((thrown: S3Failure) => {
        if (thrown.Code !== 'NoSuchKey') throw thrown
      })
    )
    this.keepsDeleted ||= deleted?.DeleteMarker === true
  }

  #objectAt(path: FilePath): { Bucket: string; Key: string } {
    return { Bucket: this.#bucket, Key: this.#prefix + path }
  }

  /** Returns the limits of one request. An upload gets more time in proportion to its size. */
  #sendOptions(uploadBytes = 0): { abortSignal: AbortSignal; requestTimeout: number } {
    const requestTimeout = this.#silenceMs + Math.ceil(uploadBytes / bytesPerMsMin)
    return { abortSignal: this.#signal, requestTimeout }
  }

  /** Sends a request, and turns its failure into an error with advice. */
  async #explain<T>(
    verb: 'list' | 'read' | 'write' | 'delete',
    path: string,
    send: () => Promise<T>
  ): Promise<T> {
    try {
      return await send()
    } catch (thrown) {
      if (thrown instanceof ArchivedFile) throw thrown
      const failure = thrown as S3Failure
      if (failure.name === 'CredentialsProviderError') throw backupFailed(noCredentials)
      const status = failure.$metadata?.httpStatusCode
      const reason =
        status === undefined ? describeNetworkError(failure) : describeRefusal(status, failure)
      throw backupFailed(`cannot ${verb} ${this.name}/${path}: ${reason}`)
    }
  }
}

async function md5Of(content: Uint8Array): Promise<string> {
  const md5 = createHash('md5')
  for (let start = 0; start < content.length; start += hashedAtOnceBytes) {
    md5.update(content.subarray(start, start + hashedAtOnceBytes))
    await yieldTurn()
  }
  return md5.digest('base64')
}

function describeNetworkError(failure: S3Failure): string {
  if (isStall(failure)) return 'the request timed out'
  const { code = '' } = failure
  // The error for a host with several addresses has no message.
  const [firstLine] = messageOf(failure).split('\n')
  const reason = firstLine === undefined || firstLine === '' ? code : firstLine
  const isDistrusted = /SELF_SIGNED|UNABLE_TO_(GET_ISSUER|VERIFY)/.test(code)
  return isDistrusted ? `${reason}; set AWS_CA_BUNDLE to a file with the store's CA` : reason
}

/** Describes a refusal by its status and code alone. The rest of it may quote the signed request, with the session token. */
function describeRefusal(status: number, { Code: code }: S3Failure): string {
  // The SDK fails on a successful response only if it cannot parse it.
  if (status < 300) return notS3
  const hasCode = code !== undefined && /^\w{1,64}$/.test(code)
  const answer = hasCode ? `the store answered ${status} ${code}` : `the store answered ${status}`
  if (status === insufficientStorage) return `${answer}; ${fullAdvice}`
  return hasCode && Object.hasOwn(advice, code) ? `${answer}; ${advice[code]}` : answer
}
