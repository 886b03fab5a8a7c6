import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { S3Client, type S3ClientConfig } from '@aws-sdk/client-s3'
import type { S3Access } from './s3-access.ts'

/** The fields of the SDK's errors that tell them apart. */
export interface S3Failure extends Error {
  /** The store's error code. */
  readonly Code?: string
  /** The code of a network error. */
  readonly code?: string
  readonly $metadata?: { readonly httpStatusCode?: number }
}

type RetryStrategy = Extract<S3ClientConfig['retryStrategy'], { recordSuccess: unknown }>

/** The slowest transfer rate that is accepted, so that a trickling transfer ends too. */
export const bytesPerMsMin = 8
const refusalBytesMax = 4096
const idleConnectionMs = 5000
const attemptsMax = 6
/** A request that has timed out this many times is not repeated, because each attempt takes long. */
const stallsMax = 2
const firstRetryMs = 200
const sliceBytes = 64 * 1024

/** Creates a client that gives up on a store that is silent for `silenceMs`. After `signal`, it repeats no request. */
export function createS3Client(access: S3Access, silenceMs: number, signal: AbortSignal): S3Client {
  const { accessKeyId, secretAccessKey = '', sessionToken, endpoint, caBundle } = access
  return new S3Client({
    // Without keys, the SDK's default chain looks for a profile, or the role of the container or the instance.
    ...(accessKeyId !== undefined && {
      credentials: { accessKeyId, secretAccessKey, ...(sessionToken && { sessionToken }) },
      ignoreConfiguredEndpointUrls: true
    }),
    region: access.region ?? 'us-east-1',
    ...(endpoint !== undefined && { endpoint }),
    // Most stores that people run themselves have no name for each bucket.
    forcePathStyle: access.pathStyle ?? endpoint !== undefined,
    maxAttempts: attemptsMax,
    retryStrategy: patientRetries(signal),
    // Many compatible stores know neither Amazon's newer checksums nor `Expect`.
    requestChecksumCalculation: 'WHEN_REQUIRED',
    responseChecksumValidation: 'WHEN_REQUIRED',
    expectContinueHeader: false,
    requestHandler: {
      connectionTimeout: silenceMs,
      socketTimeout: silenceMs,
      throwOnRequestTimeout: true,
      httpAgent: { timeout: idleConnectionMs },
      httpsAgent: { timeout: idleConnectionMs, ca: caBundle }
    }
  })
}

/**
 * Lets the SDK repeat what it knows as transient, for about six seconds. Its standard strategy has one quota for all requests,
 * which the parallel ones of a backup would use up within a second.
 */
function patientRetries(signal: AbortSignal): RetryStrategy {
  const tokenOf = (retries: number, stalls: number) => ({
    stalls,
    getRetryCount: () => retries,
    getRetryDelay: () => firstRetryMs * 2 ** (retries - 1)
  })
  return {
    acquireInitialRetryToken: async () => tokenOf(0, 0),
    async refreshRetryTokenForRetry(token: ReturnType<typeof tokenOf>, { errorType, error }) {
      const retries = token.getRetryCount() + 1
      const stalls = token.stalls + Number(error !== undefined && isStall(error))
      const isTransient = errorType === 'TRANSIENT' || errorType === 'THROTTLING'
      if (!isTransient || retries === attemptsMax || stalls === stallsMax || signal.aborted)
        throw error
      return tokenOf(retries, stalls)
    },
    recordSuccess() {}
  }
}

/** Whether a request has timed out. The SDK also names a connection that was reset or refused a `TimeoutError`. */
export function isStall({ name, code }: Pick<S3Failure, 'name' | 'code'>): boolean {
  return name === 'TimeoutError' && !['ECONNRESET', 'ECONNREFUSED', 'EPIPE'].includes(code ?? '')
}

/**
 * Returns a middleware that sends a body in slices, because one large write to a TLS socket shows no progress until its end. It
 * changes only a copy of the request, because the SDK repeats no request whose body is a stream.
 */
export function sendInSlices(content: Uint8Array) {
  function* slices() {
    for (let at = 0; at < content.length; at += sliceBytes)
      yield content.subarray(at, at + sliceBytes)
  }
  return <Args extends { request: unknown }, Result>(next: (args: Args) => Promise<Result>) =>
    (args: Args): Promise<Result> =>
      next({ ...args, request: { ...Object(args.request), body: Readable.from(slices()) } })
}

/**
 * Returns a middleware that reads the body of a response within limits, before the SDK parses it. The SDK would read a
 * hostile store's listing or error without end. A successful response is cut off after `bytesMax`.
 */
export function limitResponse(bytesMax: number, silenceMs: number) {
  return <Args, Result extends { response: unknown }>(next: (args: Args) => Promise<Result>) =>
    async (args: Args): Promise<Result> => {
      const result = await next(args)
      const response = result.response as { statusCode: number; body: Readable }
      const limit = response.statusCode < 300 ? bytesMax : refusalBytesMax
      const content = await buffer(withinLimits(response.body, limit, silenceMs))
      response.body = Readable.from([content], { objectMode: false })
      return result
    }
}

async function* withinLimits(body: Readable, bytesMax: number, silenceMs: number) {
  const startedMs = performance.now()
  let bytes = 0
  for await (const piece of body) {
    yield piece.subarray(0, bytesMax - bytes)
    bytes += piece.length
    if (bytes > bytesMax) return
    if (performance.now() - startedMs > silenceMs + bytes / bytesPerMsMin)
      throw new DOMException('the response arrives too slowly', 'TimeoutError')
  }
}
