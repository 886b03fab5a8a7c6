/** Parses JSON whose numbers a double may not hold. Programs in other languages store ids of 64 bits in this way. */

import { AnnealClientError } from './client-error.ts'

/** The access to the source text of ES2026, which the compiler's library lacks. */
const json = JSON as unknown as {
  parse(
    text: string,
    revive: (name: string, value: unknown, context: { readonly source: string }) => unknown
  ): unknown
  rawJSON(text: string): unknown
  isRawJSON(value: unknown): boolean
}

/**
 * Like `JSON.parse`. An integer that a double would change becomes the result of `onLarge`, which by default throws `invalid_value`.
 * Throws SyntaxError.
 */
export function parseExactly(text: string, onLarge: (digits: string) => unknown = refuse): unknown {
  if (!/\d{16}/.test(text)) return JSON.parse(text)
  return json.parse(text, (_name, value, { source }) => {
    const isRounded = typeof value === 'number' && String(value) !== source
    return isRounded && /^-?\d{16,}$/.test(source) ? onLarge(source) : value
  })
}

/** Like `JSON.parse`, but `JSON.stringify` writes each number of the result as it stands in the text. */
export function parseAsStored(text: string): unknown {
  return json.parse(text, (_name, value, { source }) =>
    typeof value === 'number' && String(value) !== source ? json.rawJSON(source) : value
  )
}

/** Like `JSON.stringify`, and writes a bigint as its digits. A replacer is slow, so it is the second attempt. */
export function stringifyExactly(value: unknown): string {
  try {
    return JSON.stringify(value)
  } catch {
    return JSON.stringify(value, (_name, part) =>
      typeof part === 'bigint' ? json.rawJSON(String(part)) : part
    )
  }
}

/** Whether `parseAsStored` has made this object for a number. */
export function isStoredNumber(value: unknown): boolean {
  return json.isRawJSON(value)
}

function refuse(): never {
  throw AnnealClientError.invalidValue(
    'the value has an integer beyond 2^53, which a JavaScript number would round: parse its text() with a library that keeps it'
  )
}
