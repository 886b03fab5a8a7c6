import { isUtf8 } from 'node:buffer'
import { assert } from '../../../core/assert.ts'
import type { Version } from '../../../storage/versions/version.ts'
import { etagOf } from '../../requests/get-put-delete.ts'

export const defaultContentType = 'application/octet-stream'

const siblingsAdvice =
  'These writes had not seen each other, so none replaced another. To resolve the conflict, write the value to keep with the Causal-Context of this response. Or give the bucket {"conflict":"lww"} to keep only the latest write.'

export function valueBytes({ value }: Version): Buffer {
  assert(value !== null, 'the value of a sibling is loaded')
  return Buffer.from(value.buffer, value.byteOffset, value.length)
}

export function valueAsJson(version: Version) {
  return {
    value: valueBytes(version).toString('base64'),
    contentType: version.contentType,
    lastModified: new Date(version.timeMs).toISOString(),
    expires: expiryAsJson(version.expiresAtMs),
    meta: Object.fromEntries(version.meta.map(([name, text]) => [name, decodeHeader(text)])),
    etag: etagOf(version)
  }
}

export function expiryAsJson(expiresAtMs: number): string | null {
  return expiresAtMs === 0 ? null : new Date(expiresAtMs).toISOString()
}

/** Decodes a header as UTF-8. Node.js decodes headers as Latin-1, but clients usually mean UTF-8. */
function decodeHeader(header: string): string {
  const bytes = Buffer.from(header, 'latin1')
  return isUtf8(bytes) ? bytes.toString() : header
}

export function siblingsAsJson(siblings: readonly Version[]): Buffer {
  return Buffer.from(
    JSON.stringify({ detail: siblingsAdvice, siblings: siblings.map(valueAsJson) })
  )
}

export function siblingsAsMultipart(siblings: readonly Version[], boundary: string): Buffer {
  const parts = siblings.flatMap((version) => {
    const head = [
      `\r\n--${boundary}`,
      `Content-Type: ${version.contentType}`,
      `ETag: "${etagOf(version)}"`,
      `Last-Modified: ${httpDate(version.timeMs)}`,
      `Content-Length: ${version.size}`,
      ...(version.expiresAtMs === 0 ? [] : [`X-Expires: ${httpDate(version.expiresAtMs)}`]),
      ...version.meta.map(([name, text]) => `X-Meta-${name}: ${text}`)
    ]
    return [Buffer.from(`${head.join('\r\n')}\r\n\r\n`, 'latin1'), valueBytes(version)]
  })
  // Parsers skip the text before the first part.
  return Buffer.concat([
    Buffer.from(siblingsAdvice),
    ...parts,
    Buffer.from(`\r\n--${boundary}--\r\n`)
  ])
}

const dayMs = 86_400_000
let cachedDay = Number.NaN
let cachedDate = ''

/** Formats a time like `Date.toUTCString`, which is too slow to call for every read. */
export function httpDate(timeMs: number): string {
  const day = Math.floor(timeMs / dayMs)
  if (day !== cachedDay) {
    cachedDay = day
    cachedDate = new Date(timeMs).toUTCString().slice(0, -'00:00:00 GMT'.length)
  }
  const seconds = Math.floor((timeMs - day * dayMs) / 1000)
  return `${cachedDate}${pad(seconds / 3600)}:${pad((seconds / 60) % 60)}:${pad(seconds % 60)} GMT`
}

function pad(value: number): string {
  return `${value < 10 ? '0' : ''}${Math.floor(value)}`
}
