/** Formats Unix milliseconds as in `2031-03-09T14:05:00.000Z`, the form of every time in JSON. */
export function isoTime(ms: number): string {
  // biome-ignore lint/style/noRestrictedGlobals: this formats a given time, and reads no clock
  return new Date(ms).toISOString()
}

/** Like `isoTime`, for a time that may be absent. Stored records use 0 for that, and other values use null. */
export function optionalIsoTime(ms: number | null): string | null {
  return ms === null || ms === 0 ? null : isoTime(ms)
}
