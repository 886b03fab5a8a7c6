const sizeUnits = ['bytes', 'KiB', 'MiB', 'GiB', 'TiB']

/** Formats a size with about three digits. */
export function showSize(bytes: number): string {
  const exponent = bytes < 1 ? 0 : Math.min(Math.floor(Math.log2(bytes) / 10), sizeUnits.length - 1)
  const value = bytes / 1024 ** exponent
  const digits = exponent === 0 || value >= 99.95 ? 0 : 1
  return `${value.toFixed(digits)} ${sizeUnits[exponent] ?? ''}`
}
