import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { S3Client } from '@aws-sdk/client-s3'
import type { S3Access } from './s3-access.ts'

/** The slowest transfer rate that is accepted, so that a trickling transfer ends too. */
export const bytesPerMsMin = 8
const refusalBytesMax = 4096
const idleConnectionMs = 5000

/** Creates a client that makes one attempt for each request, and gives up on a store that is silent for `silenceMs`. */
export function createS3Client(access: S3Access, silenceMs: number): S3Client {
  const { accessKeyId, secretAccessKey = '', sessionToken, endpoint, caBundle } = access
  return new S3Client({
    // Without keys, the SDK's default chain looks for a profile, or the role of the container or the instance.
    ...(accessKeyId !== undefined && {
      credentials: { accessKeyId, secretAccessKey, ...(sessionToken && { sessionToken }) },
      ignoreConfiguredEndpointUrls: true
    }),
    region: access.region ?? 'us-east-1',
    ...(endpoint !== undefined && { endpoint, forcePathStyle: true }),
    maxAttempts: 1,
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
