/** Sizes such as "16 MiB". Only binary units are allowed, because "MB" is ambiguous. */
export const byteSizePattern = '^[0-9]+(\\.[0-9]+)? ?(B|KiB|MiB|GiB|TiB)$'

const byteUnits = ['B', 'KiB', 'MiB', 'GiB', 'TiB']

/** Returns null if the text is not a size, or not a whole number of bytes. */
export function parseByteSize(written: string): number | null {
  const unit = new RegExp(byteSizePattern).exec(written)?.[2]
  if (unit === undefined) return null
  const bytes = Number.parseFloat(written) * 1024 ** byteUnits.indexOf(unit)
  return Number.isSafeInteger(bytes) ? bytes : null
}

/** The shortest exact text for a number of bytes. */
export function formatByteSize(bytes: number): string {
  const exponent = byteUnits.findLastIndex(
    (_, i) => i === 0 || (bytes !== 0 && bytes % 1024 ** i === 0)
  )
  return `${bytes / 1024 ** exponent} ${byteUnits[exponent]}`
}
