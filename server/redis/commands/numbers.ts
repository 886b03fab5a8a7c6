/** Numbers as Valkey reads and prints them. */

export const int64Max = 2n ** 63n - 1n

export function isInt64(value: bigint): boolean {
  return BigInt.asIntN(64, value) === value
}

export function parseInt64(text: string): bigint | null {
  if (!/^(0|-?[1-9]\d{0,18})$/.test(text)) return null
  return isInt64(BigInt(text)) ? BigInt(text) : null
}

/** Prints the shortest digits that identify a double. */
export function formatDouble(value: number): string {
  if (Number.isNaN(value)) return 'nan'
  if (value < 0 || Object.is(value, -0)) return `-${formatDouble(-value)}`
  if (value === Number.POSITIVE_INFINITY) return 'inf'
  if (Number.isInteger(value) && value <= 2 ** 62) return String(BigInt(value))
  const scientific = value.toExponential()
  const [mantissa = '', exponentText] = scientific.split('e')
  const [digits, exponent] = [mantissa.replace('.', ''), Number(exponentText)]
  const decimals = digits.length - 1 - exponent
  if (decimals <= 0) return decimals > -8 ? digits + '0'.repeat(-decimals) : scientific
  return decimals < 7 || Math.abs(exponent) < 4 ? String(value) : scientific
}
