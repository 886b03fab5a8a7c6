import { Type } from 'typebox'
import { Check } from 'typebox/schema'
import type { ErrorDetails } from '../../core/errors.ts'
import { anyBoolean } from '../../core/schema-parts.ts'

const count = Type.Integer({ minimum: 0, maximum: Number.MAX_SAFE_INTEGER })
const name = Type.String({ maxLength: 256 })
const names = Type.Array(name, { maxItems: 64 })

/** The error details that a coordinator may send. They reach the client, so all other details are dropped. */
const schemas = {
  needed: count,
  answered: count,
  asked: count,
  down: names,
  full: names,
  freeBytes: count,
  minFreeBytes: count,
  parameter: name,
  siblings: count,
  siblingsMax: count,
  clusterTimeMs: count,
  stored: anyBoolean,
  isLate: anyBoolean,
  applied: Type.Union([Type.Literal(false), Type.Literal('unknown')])
}

const textCharactersMax = 16_384

/** Returns the allowed details as JSON, or an empty string if there are none. */
export function encodeDetails(details: ErrorDetails): string {
  const known = allowedOf(details)
  return Object.keys(known).length === 0 ? '' : JSON.stringify(known)
}

/** Parses the details from a peer and ignores unknown, malformed and oversized ones. */
export function decodeDetails(text: string): ErrorDetails {
  if (text === '' || text.length > textCharactersMax) return {}
  try {
    return allowedOf(JSON.parse(text) ?? {})
  } catch {
    return {}
  }
}

function allowedOf(details: object): ErrorDetails {
  const given = new Map(Object.entries(details))
  const valid = Object.entries(schemas).filter(([key, schema]) => Check(schema, given.get(key)))
  return Object.fromEntries(valid.map(([key]) => [key, given.get(key)]))
}
