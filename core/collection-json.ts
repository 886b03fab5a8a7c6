/** The JSON in which a hash, a set or a sorted set of Redis is stored. docs/reference/redis-values.md describes it. */

import { collectionMembersMax } from './limits.ts'

export type CollectionType = 'hash' | 'set' | 'zset'

/** A byte string: a JSON string if it is text, and otherwise in Base64. */
export type BytesJson = string | { readonly base64: string }

/** One item of the stored array, by the type of its collection. */
export interface ItemsJson {
  hash: readonly [field: BytesJson, value: BytesJson]
  set: BytesJson
  zset: readonly [member: BytesJson, score: number | 'Infinity' | '-Infinity']
}

interface Form {
  readonly contentType: string
  readonly example: string
  isItem(json: unknown): boolean
}

export const collectionForms: Readonly<Record<CollectionType, Form>> = {
  hash: {
    contentType: 'application/vnd.anneal.hash+json',
    example: '[["name","Ada"],["visits","3"]]',
    isItem: (json) => isPair(json, isBytes)
  },
  set: {
    contentType: 'application/vnd.anneal.set+json',
    example: '["red","3"]',
    isItem: isBytes
  },
  zset: {
    contentType: 'application/vnd.anneal.sorted-set+json',
    example: '[["ada",1.5],["bob",3]]',
    isItem: (json) => isPair(json, isScore)
  }
}
const types = ['hash', 'set', 'zset'] as const

export function collectionTypeOf(contentType: string): CollectionType | undefined {
  return types.find((type) => collectionForms[type].contentType === contentType)
}

/** Returns the items of a collection, or null if the bytes are malformed, or have no items or too many. */
export function parseCollection<T extends CollectionType>(
  type: T,
  bytes: Uint8Array
): ItemsJson[T][] | null {
  try {
    const items: unknown = JSON.parse(new TextDecoder('utf-8', { ignoreBOM: true }).decode(bytes))
    if (!Array.isArray(items) || items.length === 0 || items.length > collectionMembersMax)
      return null
    return items.every(collectionForms[type].isItem) ? items : null
  } catch {
    return null
  }
}

/** Throws if the Base64 is malformed. */
function isBytes(json: unknown): boolean {
  if (typeof json === 'string') return true
  if (!(json instanceof Object && 'base64' in json && typeof json.base64 === 'string')) return false
  atob(json.base64)
  return true
}

function isScore(json: unknown): boolean {
  return typeof json === 'number' || json === 'Infinity' || json === '-Infinity'
}

function isPair(json: unknown, isPayload: (json: unknown) => boolean): boolean {
  return Array.isArray(json) && json.length === 2 && isBytes(json[0]) && isPayload(json[1])
}
