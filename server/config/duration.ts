import { decimalPattern } from '../../core/typed-text.ts'

const unitMs: Readonly<Record<string, number>> = {
  ms: 1,
  s: 1000,
  m: 60_000,
  min: 60_000,
  h: 3_600_000,
  d: 86_400_000,
  w: 604_800_000
}
/** A capital M might mean a month, so it is no unit. */
const part = `(${decimalPattern}) *(ms|min|m|[sShHdDwW])`

/** Durations such as "500ms", "90 s", "1.5h" or "1h30m". */
export const durationPattern = `^(?:${part} *)+$`

/** Rounds to whole milliseconds. Returns null if the text is not a duration. */
export function parseDurationMs(written: string): number | null {
  if (!new RegExp(durationPattern).test(written)) return null
  let ms = 0
  for (const [, count, unit = ''] of written.matchAll(new RegExp(part, 'g')))
    ms += Number(count) * (unitMs[unit.toLowerCase()] ?? NaN)
  return Math.round(ms)
}
