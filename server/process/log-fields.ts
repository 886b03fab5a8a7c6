/**
 * Sanitises log fields. Keys and addresses are untrusted: they must not produce huge lines, line breaks or terminal
 * escapes. Credentials are redacted.
 */

import { redact, redacted } from '../../core/redaction.ts'

const logStringCharsMax = 512
const secretCharsMax = 4096
const stackFramesMax = 12
const entriesMax = 64
const depthMax = 4

const secretName = /(secret|token|authorization|password|accessKey|credential|cookie)s?$/i
// biome-ignore lint/suspicious/noControlCharactersInRegex: finding control characters is the point.
const controlCharacter = /[\u0000-\u001f\u007f-\u009f\u2028\u2029]/g

/** Redacts and truncates a text, and escapes its control characters. */
export function logText(given: string): string {
  // The margin covers a secret that begins before the cut.
  const text = redact(given.slice(0, logStringCharsMax + secretCharsMax))
  const cut =
    text.length <= logStringCharsMax
      ? text
      : `${text.slice(0, logStringCharsMax)}… (${given.length} characters)`
  return cut.replace(controlCharacter, escaped).toWellFormed()
}

function escaped(character: string): string {
  if (character === '\n') return '\\n'
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`
}

/** Copies the fields of an event with limited size and depth, and without secrets. */
export function logFields(fields: object, depth = 0): Record<string, unknown> {
  const all = Object.entries(fields)
  const kept = all.slice(0, entriesMax).map(([name, value]): [string, unknown] => {
    const hidden = secretName.test(name) && value !== undefined && value !== null
    return [logText(name), hidden ? redacted : bounded(value, depth + 1)]
  })
  if (all.length > entriesMax) kept.push(['…', `${all.length - entriesMax} more`])
  return Object.fromEntries(kept)
}

/**
 * Redacts the keys of clients in the result of `logFields`, because a key may be a secret, such as a session id. An event must
 * give a key in a field named `key`, and the keys of rows in `rowKeys`, and never in its message.
 */
export function hideKeys(fields: object): void {
  for (const [name, value] of Object.entries(fields)) {
    if (name === 'key' || name === 'rowKeys') Object.assign(fields, { [name]: redacted })
    else if (typeof value === 'object' && value !== null) hideKeys(value)
  }
}

function bounded(value: unknown, depth: number): unknown {
  switch (typeof value) {
    case 'string':
    case 'bigint':
    case 'symbol':
      return logText(String(value))
    case 'function':
      return '[function]'
    case 'object':
      return value && boundedObject(value, depth)
    default:
      return value
  }
}

function boundedObject(value: object, depth: number): unknown {
  if (value instanceof Uint8Array) return boundedBytes(value)
  if (value instanceof Date) return value.toJSON() ?? 'an invalid date'
  if (depth > depthMax) return '[deeper]'
  if (value instanceof Error) return boundedError(value, depth)
  if (value instanceof Map || value instanceof Set) return bounded([...value], depth)
  if (!Array.isArray(value)) return logFields(value, depth)
  const kept = value.slice(0, entriesMax).map((entry) => bounded(entry, depth + 1))
  return value.length > entriesMax ? [...kept, `${value.length - entriesMax} more`] : kept
}

function boundedBytes(bytes: Uint8Array): string {
  const hex = bytes.subarray(0, logStringCharsMax / 2).toHex()
  return bytes.length <= logStringCharsMax / 2 ? hex : `${hex}… (${bytes.length} bytes)`
}

function boundedError(error: Error, depth: number): Record<string, unknown> {
  const frames = (error.stack ?? '').split('\n').filter((line) => line.startsWith('    at '))
  return {
    name: logText(error.name),
    message: logText(error.message),
    ...logFields(error, depth),
    stack: frames.slice(0, stackFramesMax).map((frame) => logText(frame.trim())),
    ...(error.cause !== undefined && { cause: bounded(error.cause, depth + 1) })
  }
}
