import type { ErrorDetails } from '../../../core/errors.ts'

/** The error details that a coordinator may send. They reach the client, so all other details are dropped. */
const validators = {
  needed: isCount,
  answered: isCount,
  asked: isCount,
  down: isNames,
  full: isNames,
  freeBytes: isCount,
  minFreeBytes: isCount,
  parameter: isName,
  siblings: isCount,
  siblingsMax: isCount,
  stored: isBoolean,
  applied: isApplied
} as const

const textCharactersMax = 16_384
const nameCharactersMax = 256
const namesMax = 64

/** Returns the allowed details as JSON, or an empty string if there are none. */
export function encodeDetails(details: ErrorDetails): string {
  const known = allowedOf(details)
  return Object.keys(known).length === 0 ? '' : JSON.stringify(known)
}

/** Parses the details from a peer and ignores unknown, malformed and oversized ones. */
export function decodeDetails(text: string): ErrorDetails {
  if (text === '' || text.length > textCharactersMax) return {}
  try {
    const details: unknown = JSON.parse(text)
    return typeof details === 'object' && details !== null ? allowedOf(details) : {}
  } catch {
    return {}
  }
}

function allowedOf(details: object): ErrorDetails {
  const known: Record<string, ErrorDetails[string]> = {}
  const given = new Map(Object.entries(details))
  for (const [name, isValid] of Object.entries(validators)) {
    const value: unknown = given.get(name)
    if (isValid(value)) known[name] = value
  }
  return known
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && Number(value) >= 0
}

function isBoolean(value: unknown): value is boolean {
  return typeof value === 'boolean'
}

function isName(value: unknown): value is string {
  return typeof value === 'string' && value.length <= nameCharactersMax
}

function isNames(value: unknown): value is readonly string[] {
  return Array.isArray(value) && value.length <= namesMax && value.every(isName)
}

function isApplied(value: unknown): value is false | 'unknown' {
  return value === false || value === 'unknown'
}
