import { decimalPattern } from '../../core/typed-text.ts'

/** Sizes such as "16 MiB", "512Mi" or "1 GB", in any letter case. A bare "M" is refused, because it is binary for Docker and decimal for Kubernetes. */
export const byteSizePattern = `^(${decimalPattern}) *(?:[Bb]|([KMGTkmgt])(?:[Bb]|([Ii])[Bb]?))$`

const byteUnits = ['B', 'KiB', 'MiB', 'GiB', 'TiB']

/** Rounds a size such as 1.1 GiB to whole bytes. Returns null if the text is not a size, or counts a part of a byte. */
export function parseByteSize(written: string): number | null {
  const [, count, prefix, binary] = new RegExp(byteSizePattern).exec(written) ?? []
  const exponent = prefix === undefined ? 0 : 1 + 'KMGT'.indexOf(prefix.toUpperCase())
  const exact = Number(count) * (binary === undefined ? 1000 : 1024) ** exponent
  const bytes = exponent === 0 ? exact : Math.round(exact)
  return Number.isSafeInteger(bytes) ? bytes : null
}

/** The shortest exact text for a number of bytes. */
export function formatByteSize(bytes: number): string {
  const exponent = byteUnits.findLastIndex(
    (_, i) => i === 0 || (bytes !== 0 && bytes % 1024 ** i === 0)
  )
  return `${bytes / 1024 ** exponent} ${byteUnits[exponent]}`
}
