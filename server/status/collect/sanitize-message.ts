/** The latest time that `Date` can show. */
const numberMax = 8.64e15
const textLengthMax = 600
/** The longest bucket name or key in a status. */
export const reportedBytesMax = 1024

/** Returns a safe copy of a peer's message: every number is finite and not negative, and every text is short. */
export function sanitizeMessage<T>(message: T): T
export function sanitizeMessage(value: unknown): unknown {
  if (typeof value === 'number') return value > 0 ? Math.min(value, numberMax) : 0
  if (typeof value === 'string') return value.slice(0, textLengthMax).toWellFormed()
  if (value instanceof Uint8Array) return Buffer.from(value.subarray(0, reportedBytesMax))
  if (Array.isArray(value)) return value.map(sanitizeMessage)
  if (typeof value !== 'object' || value === null) return value
  const copy: Record<string, unknown> = {}
  for (const [name, field] of Object.entries(value))
    if (name[0] !== '$') copy[name] = sanitizeMessage(field)
  return copy
}
