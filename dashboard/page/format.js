/** @param {...(string | false | null)} parts */
export function list(...parts) {
  return parts.filter(Boolean).join(', ')
}

/** @param {number} value */
export function count(value) {
  return Math.round(value).toLocaleString('en')
}

/** @param {number} bytes */
export function size(bytes) {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB']
  let unit = 0
  let value = bytes
  while (value >= 1024 && unit < units.length - 1) {
    value /= 1024
    unit++
  }
  return `${unit === 0 ? value : value.toFixed(value < 100 ? 1 : 0)} ${units[unit]}`
}

/** @param {number} seconds */
export function duration(seconds) {
  if (seconds < 10) return `${seconds.toFixed(seconds < 1 ? 1 : 0)} s`
  if (seconds < 120) return `${Math.round(seconds)} s`
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`
  if (seconds < 172_800) return `${Math.round(seconds / 3600)} h`
  return `${Math.round(seconds / 86_400)} days`
}

/** @type {(time: string | number | null, nowMs: number) => string} */
export function age(time, nowMs) {
  return duration(Math.max(1, (nowMs - new Date(time ?? 0).getTime()) / 1000))
}

/**
 * Ends a message of the node with a full stop. It may start with a node's id, which keeps its case.
 * @param {string} text
 */
export function sentence(text) {
  const words = /^(all|no|the|there|a|stored|mixed|ring|between|within) /
  return `${text.replace(words, (word) => word.charAt(0).toUpperCase() + word.slice(1))}.`
}

const collator = new Intl.Collator('en', { numeric: true })

/** @type {(a: { id: string }, b: { id: string }) => number} */
export const byName = (a, b) => collator.compare(a.id, b.id)

/** @param {number} ms */
export function millis(ms) {
  return ms < 1000 ? `${Number(ms.toPrecision(2))} ms` : `${(ms / 1000).toFixed(1)} s`
}

/**
 * @param {number} number
 * @param {string} one
 * @param {string} [several]
 */
export function plural(number, one, several = `${one}s`) {
  return `${count(number)} ${number === 1 ? one : several}`
}
