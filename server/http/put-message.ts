import type { WriteReceipt } from '../requests/data-service.ts'
import { defaultContentType, expiryHeader } from './kv/key-response.ts'
import type { FlatHeaders, SmallAnswer } from './response.ts'

/** The `Content-Type` that a value is kept with. One that is empty says as little as none. */
export function typeOf(contentType = ''): string {
  return contentType === '' ? defaultContentType : contentType
}

/** What a write is answered with that does not ask for the value. */
export function receiptAnswer({
  coordinator,
  context,
  etag,
  expiresAtMs,
  answered,
  asked,
  hinted
}: WriteReceipt): SmallAnswer {
  const headers: FlatHeaders = [
    'x-coordinator',
    coordinator,
    'x-replicas',
    `${answered}/${asked}`,
    'etag',
    `"${etag}"`,
    'causal-context',
    context,
    ...expiryHeader(expiresAtMs)
  ]
  if (hinted > 0) headers.push('x-hinted', String(hinted))
  return { status: 204, headers, body: null }
}
