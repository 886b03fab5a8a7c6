/**
 * Reads floating-point numbers as Valkey does, and adds them in the `long double` of x86-64, as INCRBYFLOAT does.
 * With its 64 bits of precision, 0.1 plus 0.2 prints as 0.3.
 */

/** The number `mantissa * 2 ** exponent`. */
interface Binary {
  readonly mantissa: bigint
  readonly exponent: number
}

export type LongDouble = Binary | 'infinite'

const decimal = /^([+-]?)(?=\.?\d)(\d*)(?:\.(\d*))?(?:e([+-]?\d+))?$/i
const hexadecimal = /^([+-]?)0x(?=\.?[\da-f])([\da-f]*)(?:\.([\da-f]*))?(?:p([+-]?\d+))?$/i
const infinity = /^[+-]?inf(inity)?$/i
const charactersMax = 5 * 1024 - 1
const [precision, exponentMin, magnitudeMax] = [64, -16445, 16384]
const printedDecimals = 17

/** Returns null for a text that is no number. A number out of range becomes zero or infinite. */
export function parseAnyDouble(text: string): number | null {
  if (decimal.test(text)) return Number(text)
  if (infinity.test(text)) return text.startsWith('-') ? -Infinity : Infinity
  return null
}

/** Returns null also for a number out of range. */
export function parseDouble(text: string): number | null {
  const value = parseAnyDouble(text)
  if (value === 0) return /^[^e]*[1-9]/i.test(text) ? null : value
  return Number.isFinite(value) || infinity.test(text) ? value : null
}

/** Returns null for a text that is no number, or is out of range. */
export function parseLongDouble(text: string): LongDouble | null {
  if (text.length > charactersMax) return null
  if (infinity.test(text)) return 'infinite'
  const hex = hexadecimal.exec(text)
  const [, sign, whole, fraction = '', power = '0'] = hex ?? decimal.exec(text) ?? []
  if (sign === undefined) return null
  const digits = BigInt(`${hex ? '0x' : ''}${whole}${fraction}`) * BigInt(`${sign}1`)
  if (digits === 0n) return { mantissa: 0n, exponent: 0 }
  const exponent = Number(power) - fraction.length * (hex ? 4 : 1)
  if (Math.abs(exponent) > 2 * magnitudeMax) return null
  const value = rounded(hex ? { mantissa: digits, exponent } : fromDecimal(digits, exponent))
  return value === 'infinite' || value.mantissa === 0n ? null : value
}

/** Returns the sum with at most 17 decimals, or null if it is not finite. */
export function addLongDoubles(a: LongDouble, b: LongDouble): string | null {
  if (a === 'infinite' || b === 'infinite') return null
  const exponent = Math.min(a.exponent, b.exponent)
  const aligned = (term: Binary) => term.mantissa << BigInt(term.exponent - exponent)
  const sum = rounded({ mantissa: aligned(a) + aligned(b), exponent })
  if (sum === 'infinite') return null
  const scaled = shiftToEven(sum.mantissa * 10n ** BigInt(printedDecimals), -sum.exponent)
  const digits = String(absolute(scaled)).padStart(printedDecimals + 1, '0')
  const fraction = `.${digits.slice(-printedDecimals)}`.replace(/\.?0*$/, '')
  return (scaled < 0n ? '-' : '') + digits.slice(0, -printedDecimals) + fraction
}

/** The result has spare bits, of which the last says whether the division has left a remainder. So it rounds correctly. */
function fromDecimal(digits: bigint, exponent: number): Binary {
  const power = 10n ** BigInt(Math.abs(exponent))
  if (exponent >= 0) return { mantissa: digits * power, exponent: 0 }
  const shift = bitLength(power) + precision + 2
  const dividend = absolute(digits) << BigInt(shift)
  const quotient = (dividend / power) | BigInt(dividend % power !== 0n)
  return { mantissa: digits < 0n ? -quotient : quotient, exponent: -shift }
}

function rounded(exact: Binary): LongDouble {
  const exponent = Math.max(exponentMin, exact.exponent + bitLength(exact.mantissa) - precision)
  const mantissa = shiftToEven(exact.mantissa, exponent - exact.exponent)
  return bitLength(mantissa) + exponent > magnitudeMax ? 'infinite' : { mantissa, exponent }
}

/** Divides by `2 ** bits`, and rounds a tie to the even neighbour. */
function shiftToEven(value: bigint, bits: number): bigint {
  const shift = BigInt(bits)
  if (bits <= 0) return value << -shift
  return (value + (1n << (shift - 1n)) - 1n + ((value >> shift) & 1n)) >> shift
}

function absolute(value: bigint): bigint {
  return value < 0n ? -value : value
}

function bitLength(value: bigint): number {
  return absolute(value).toString(2).length
}
