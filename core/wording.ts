/** Formats names, amounts, sizes and times as text. The node, the command line and the dashboard share these forms. */

const namesMax = 6

/** Formats "n1", "n1 and n2" or "n1, n2 and n3". A long list ends with the number of the others. */
export function names(ids: readonly string[]): string {
  const shown =
    ids.length > namesMax
      ? [...ids.slice(0, namesMax - 1), `${ids.length - namesMax + 1} more`]
      : ids
  return shown.length < 2 ? shown.join('') : `${shown.slice(0, -1).join(', ')} and ${shown.at(-1)}`
}

/** Formats the names, followed by the singular or the plural verb. */
export function namesThat(ids: readonly string[], one: string, several: string): string {
  return `${names(ids)} ${ids.length === 1 ? one : several}`
}

/** The advice for a node that is down. Its peers cannot tell whether its process has ended, hangs, or is cut off. */
export const adviceIfDown =
  'restart it if it has stopped or hangs, or repair the network if it is cut off'

/** Formats a count as in "2,000". */
export function showCount(number: number): string {
  return String(Math.round(number)).replace(/\B(?=(\d{3})+$)/g, ',')
}

/** Formats "1 key" or "2,000 keys". */
export function amount(number: number, word: string): string {
  return `${showCount(number)} ${word}${number === 1 ? '' : 's'}`
}

/** Formats an amount, followed by the singular or the plural verb. */
export function amountThat(number: number, word: string, one: string, several: string): string {
  return `${amount(number, word)} ${number === 1 ? one : several}`
}

const numberWords = ['none', 'one', 'two', 'three', 'four', 'five', 'six', 'seven', 'eight', 'nine']

/** Spells out a number below ten. */
export function inWords(number: number): string {
  return numberWords[number] ?? String(number)
}

/** Formats a duration with one unit. */
export function roughDuration(seconds: number): string {
  if (seconds > 0 && seconds < 1) return `${seconds.toFixed(1)} s`
  if (seconds < 120) return `${Math.round(seconds)} s`
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`
  return seconds < 172_800
    ? `${Math.round(seconds / 3600)} h`
    : `${Math.round(seconds / 86_400)} days`
}

/** Names a run of repair by its kind, as in "full repair" or "dry run". */
export function repairName(kind: string): string {
  return kind === 'dry run' ? kind : `${kind} repair`
}

export function capitalized(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1)
}

/**
 * Turns a message of a node into a sentence. Only known words are capitalized, because a message may start with the id
 * of a node. That id may be `a`.
 */
export function asSentence(text: string): string {
  const words =
    /^(all|no|the|there|a(?! is | and )|stored|consistent|connections|any|host|process|processes|divergence|between|within) /
  return `${text.replace(words, capitalized)}.`
}

const sizeUnits = ['bytes', 'KiB', 'MiB', 'GiB', 'TiB']

/** Formats a size with about three digits. */
export function showSize(bytes: number): string {
  if (Math.round(bytes) === 1) return '1 byte'
  const exponent = bytes < 1 ? 0 : Math.min(Math.floor(Math.log2(bytes) / 10), sizeUnits.length - 1)
  const value = bytes / 1024 ** exponent
  const digits = exponent === 0 || value >= 99.95 ? 0 : 1
  return `${value.toFixed(digits)} ${sizeUnits[exponent] ?? ''}`
}

/** Formats Unix milliseconds as in `2031-03-09T14:05:00.000Z`, the form of every time in JSON. */
export function isoTime(ms: number): string {
  // biome-ignore lint/style/noRestrictedGlobals: this formats a given time, and reads no clock
  return new Date(ms).toISOString()
}

/** Like `isoTime`, for a time that may be absent. Stored records use 0 for that, and other values use null. */
export function optionalIsoTime(ms: number | null): string | null {
  return ms === null || ms === 0 ? null : isoTime(ms)
}

/** Formats a latency in whole milliseconds. */
export function showLatency(ms: number): string {
  return ms < 1 ? '<1 ms' : `${Math.round(ms)} ms`
}

/** Formats the writes of one node as "n1 #4" or "n1 #4 to #7". */
export function showWrites(node: string, first: number, last = first): string {
  return first === last ? `${node} #${last}` : `${node} #${first} to #${last}`
}

/** Formats a version vector as the writes that it covers. */
export function showVector(
  vector: readonly { node: string; first: number; last: number }[]
): string {
  return (
    vector.map(({ node, first, last }) => showWrites(node, first, last)).join(', ') || 'nothing'
  )
}
