import { AnnealClientError } from './client-error.ts'
import { parseExactly } from './exact-json.ts'
import type { HeaderMap } from './transport.ts'
import type { Revised, Sibling, Value, ValueInfo } from './types.ts'

/** Encodes text as UTF-8 and returns bytes unchanged. Throws AnnealClientError for other types. */
export function bytesOf(value: Uint8Array | ArrayBuffer | string): Uint8Array {
  if (typeof value === 'string') {
    if (value.isWellFormed()) return new TextEncoder().encode(value)
    throw AnnealClientError.misused('UTF-8 cannot encode a text with a lone surrogate: pass bytes')
  }
  if (value instanceof Uint8Array) return value
  if (value instanceof ArrayBuffer) return new Uint8Array(value)
  // JavaScript callers have no type checks.
  throw AnnealClientError.misused(
    `a value is a string, a Uint8Array or an ArrayBuffer, or for put also a Blob, not ${kindOf(value)}`
  )
}

/** Names the type or the class of a wrong argument. It shows no text, which may be a secret. */
export function kindOf(argument: unknown): string {
  const isOddNumber = typeof argument === 'number' && !(Number.isFinite(argument) && argument >= 0)
  if (argument === null || isOddNumber) return String(argument)
  if (typeof argument !== 'object') return typeof argument
  return `an instance of ${argument.constructor?.name ?? 'Object'}`
}

const decoders: PropertyDescriptorMap = {
  text: {
    value(this: Value) {
      return new TextDecoder('utf-8', { ignoreBOM: true }).decode(this.value)
    }
  },
  json: {
    value(this: Value) {
      return parseExactly(new TextDecoder().decode(this.value))
    }
  }
}

/** Adds `text` and `json` to a result that has a value. */
export function withDecoders<const T extends Pick<Value, 'value'>>(result: T): T & Value {
  return Object.defineProperties(result, decoders) as T & Value
}

/** The most arguments that are spread into one call. Many more would overflow the stack. */
const argumentsMax = 8192

export function toBase64(bytes: Uint8Array): string {
  let binary = ''
  for (let at = 0; at < bytes.length; at += argumentsMax) {
    binary += String.fromCharCode(...bytes.subarray(at, at + argumentsMax))
  }
  return btoa(binary)
}

export function fromBase64(base64: string): Uint8Array {
  const binary = atob(base64)
  const bytes = new Uint8Array(binary.length)
  for (let i = 0; i < bytes.length; i++) bytes[i] = binary.charCodeAt(i)
  return bytes
}

/** Encodes text as UTF-8 with one character per byte, as in a `HeaderMap`. */
export function asHeader(text: string): string {
  return Array.from(bytesOf(text), (byte) => String.fromCharCode(byte)).join('')
}

function fromHeader(header: string): string {
  const bytes = Uint8Array.from(header, (character) => character.charCodeAt(0))
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(bytes)
  } catch {
    return header
  }
}

export function valueInfo(headers: HeaderMap): ValueInfo {
  const prefix = 'x-meta-'
  const metaHeaders = [...headers].filter(([name]) => name.startsWith(prefix))
  return {
    contentType: headers.get('content-type') ?? 'application/octet-stream',
    meta: new Map(metaHeaders.map(([name, text]) => [name.slice(prefix.length), fromHeader(text)])),
    etag: unquoted(headers.get('etag')),
    ...revisionField(headers.get('x-revision')),
    lastModified: isoDate(headers.get('last-modified')),
    expires: isoDate(headers.get('x-expires')) || null
  }
}

/** Parses a revision. The result has no field if there is none. */
export function revisionField(text: string | undefined): Revised {
  return text !== undefined && /^\d+$/.test(text) ? { revision: BigInt(text) } : {}
}

export interface SiblingJson {
  readonly value: string
  readonly contentType?: string
  readonly lastModified?: string
  readonly expires?: string | null
  readonly meta?: Readonly<Record<string, string>> | undefined
  readonly etag?: string
  readonly revision?: string
}

export function siblingOf(sibling: SiblingJson): Sibling {
  return withDecoders({ value: fromBase64(sibling.value), ...valueInfoOfJson(sibling) })
}

export function valueInfoOfJson(json: Omit<SiblingJson, 'value'>): ValueInfo {
  return {
    contentType: json.contentType ?? 'application/octet-stream',
    meta: new Map(Object.entries(json.meta ?? {})),
    etag: unquoted(json.etag),
    ...revisionField(json.revision),
    lastModified: isoDate(json.lastModified),
    expires: isoDate(json.expires ?? '') || null
  }
}

function unquoted(etag = ''): string {
  return etag.replaceAll('"', '')
}

function isoDate(written = ''): string {
  const date = new Date(written)
  return Number.isNaN(date.getTime()) ? '' : date.toISOString()
}
