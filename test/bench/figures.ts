/** One figure over several runs. */
export interface Spread {
  readonly median: number
  readonly min: number
  readonly max: number
}

/** Returns null if the figure is unknown for any run. */
export function spread(values: readonly (number | null)[]): Spread | null {
  const sorted = values.filter((value) => value !== null).sort((a, b) => a - b)
  if (sorted.length < values.length) return null
  const at = (index: number): number => sorted[index] ?? Number.NaN
  const middle = (sorted.length - 1) / 2
  const median = (at(Math.floor(middle)) + at(Math.ceil(middle))) / 2
  return { median, min: at(0), max: at(sorted.length - 1) }
}

export function showNumber(value: number, digits = 0): string {
  return value.toLocaleString('en-US', {
    minimumFractionDigits: digits,
    maximumFractionDigits: digits
  })
}

/** Formats one line of a report. Numbers get `digits` decimals. */
export function row(label: string, cells: readonly (string | number)[], digits = 0): string {
  const texts = cells.map((cell) => (typeof cell === 'number' ? showNumber(cell, digits) : cell))
  return `${label.padEnd(34)}${texts.map((text) => text.padStart(14)).join('')}\n`
}
