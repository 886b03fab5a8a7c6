/** A counter for each incarnation, by its number: a report table, proof, watermark or floor. */
export type Counters = readonly number[]

export const noCounters: Counters = []
/** The counter at which an ended incarnation is reported. */
export const ended = 1_000_000

export function includes(a: Counters, b: Counters): boolean {
  if (a === b) return true
  for (let i = 0; i < b.length; i++) if ((a[i] ?? 0) < (b[i] ?? 0)) return false
  return true
}

export function greatest(a: Counters, b: Counters): Counters {
  if (includes(b, a)) return b
  if (includes(a, b)) return a
  return (a.length > b.length ? a : b).map((_, i) => Math.max(a[i] ?? 0, b[i] ?? 0))
}

export function least(a: Counters, b: Counters): Counters {
  return includes(b, a) ? a : a.map((counter, i) => Math.min(counter, b[i] ?? 0))
}

export function raised(counters: Counters, incarnation: number, counter: number): Counters {
  if ((counters[incarnation] ?? 0) >= counter) return counters
  const copy = [...counters]
  while (copy.length < incarnation) copy.push(0)
  copy[incarnation] = counter
  return copy
}

/** The writes of one incarnation to one row. Each was merged with the earlier ones. */
export interface Interval {
  readonly incarnation: number
}

export interface Context {
  /** The causal context, by which the protocol supersedes versions. */
  readonly vector: ReadonlyMap<Interval, number>
  /** The versions that the writer really saw. Only the checks use them. */
  readonly seen: ReadonlySet<Version>
}

export interface Version extends Context {
  readonly name: string
  readonly interval: Interval
  readonly counter: number
  readonly isTombstone: boolean
}

export type Versions = readonly Version[]

/** The context that a client gets with these versions. */
export function contextOf(versions: Versions): Context {
  const vector = new Map<Interval, number>()
  const seen = new Set(versions)
  const add = (counter: number, interval: Interval) =>
    vector.set(interval, Math.max(counter, vector.get(interval) ?? 0))
  for (const version of versions) {
    add(version.counter, version.interval)
    version.vector.forEach(add)
    for (const earlier of version.seen) seen.add(earlier)
  }
  return { vector, seen }
}

export function supersedes(later: Version, earlier: Version): boolean {
  return (later.vector.get(earlier.interval) ?? 0) >= earlier.counter
}

/** Whether the row holds or supersedes the version. */
export function knows(row: Versions, version: Version): boolean {
  return row.some((held) => held === version || supersedes(held, version))
}

/** Whether the row holds the version, or one whose writer really saw it. */
export function reflects(row: Versions, version: Version): boolean {
  return row.some((held) => held === version || held.seen.has(version))
}

export function merge(a: Versions, b: Versions): Versions {
  const added = b.filter((version) => !a.includes(version))
  if (added.length === 0) return a
  const all = [...a, ...added]
  return all.filter((version) => !all.some((other) => supersedes(other, version)))
}

export function areIdentical(a: Versions, b: Versions): boolean {
  return a.length === b.length && a.every((version) => b.includes(version))
}

export function isAtOrBelow(watermark: Counters, { interval, counter }: Version): boolean {
  return (watermark[interval.incarnation] ?? 0) >= counter
}

export function isCollectable(watermark: Counters, version: Version): boolean {
  if (!version.isTombstone || !isAtOrBelow(watermark, version)) return false
  for (const [{ incarnation }, counter] of version.vector) {
    if ((watermark[incarnation] ?? 0) < counter) return false
  }
  return true
}

export function formatVersions(versions: Iterable<Version>): string {
  return `{${[...versions].map(({ name }) => name).join(' ')}}`
}
