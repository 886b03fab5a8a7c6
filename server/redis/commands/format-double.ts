import { assert } from '../../../core/assert.ts'

/** Prints a double as Valkey does. */
export function formatDouble(value: number): string {
  if (Number.isNaN(value)) return 'nan'
  if (value < 0 || Object.is(value, -0)) return `-${formatDouble(-value)}`
  if (value === Infinity) return 'inf'
  if (Number.isInteger(value) && value <= 2 ** 62) return String(BigInt(value))
  const { digits, decimals } = grisu2(value)
  const exponent = digits.length - 1 - decimals
  if (decimals <= 0 && decimals > -8) return digits + '0'.repeat(-decimals)
  if (decimals > 0 && (decimals < 7 || Math.abs(exponent) < 4)) {
    return `${digits.slice(0, -decimals) || 0}.${digits.slice(-decimals).padStart(decimals, '0')}`
  }
  return `${digits[0]}${digits.length > 1 ? '.' : ''}${digits.slice(1)}e${exponent < 0 ? '' : '+'}${exponent}`
}

const scratch = new DataView(new ArrayBuffer(8))
const hiddenBit = 2n ** 52n
/** The most digits after the first that a scaled value has before its point. */
const wholeDigitsMax = 9

/**
 * Finds the digits by Loitsch's Grisu2, which rounds to 64 bits on the way. For about one number in a thousand they differ
 * from the shortest digits, which JavaScript prints.
 */
function grisu2(value: number): { digits: string; decimals: number } {
  scratch.setFloat64(0, value)
  const biased = scratch.getUint16(0) >> 4
  const mantissa = (scratch.getBigUint64(0) % hiddenBit) + (biased > 0 ? hiddenBit : 0n)
  const shift = biased > 0 ? 11 : 64 - mantissa.toString(2).length
  const exponent = Math.max(biased, 1) - 1075 - shift
  // The least power that leaves at most 60 bits after the binary point.
  const power = powersOfTen.find((candidate) => exponent + candidate.exponent + 64 >= -60)
  assert(power !== undefined, 'the powers cover all doubles')
  // A quarter of the distance to the next double, and the value itself, both times the power.
  const quarter = power.mantissa << BigInt(shift - 2)
  const product = 4n * mantissa * quarter + 2n ** 63n
  const gapBelow = mantissa === hiddenBit ? quarter : 2n * quarter
  const unit = (10n ** BigInt(wholeDigitsMax)) << BigInt(-(exponent + power.exponent + 64))
  const leadingDecimals = power.decimal - wholeDigitsMax
  // Grisu2 never finds fewer digits than JavaScript does, so the search starts just before that many.
  let decimals = Math.max(leadingDecimals, shortestDecimalsOf(value) - 1)
  const scale = 10n ** BigInt(decimals - leadingDecimals)
  // Every number between `low` and `high` reads back as the value.
  let low = (((product - gapBelow) >> 64n) + 1n) * scale
  let middle = (product >> 64n) * scale
  let high = (((product + 2n * quarter) >> 64n) - 1n) * scale
  for (; high % unit >= high - low; decimals++) {
    low *= 10n
    middle *= 10n
    high *= 10n
  }
  let digits = high / unit
  while ((digits - 1n) * unit >= low && 2n * (digits * unit - middle) > unit) digits--
  return { digits: String(digits), decimals }
}

/** The number of decimal places in the shortest digits of a value. It is negative for a multiple of ten. */
function shortestDecimalsOf(value: number): number {
  const text = value.toExponential()
  const marker = text.indexOf('e')
  const fractionDigits = Math.max(0, marker - '0.'.length)
  return fractionDigits - Number(text.slice(marker + 1))
}

/** `10 ** decimal`, rounded to `mantissa * 2 ** exponent` with 64 bits. */
const powersOfTen = Array.from({ length: 87 }, (_, i) => {
  const decimal = 8 * i - 348
  const exponent = Math.floor(decimal * Math.log2(10)) - 63
  const [size, shift] = [10n ** BigInt(Math.abs(decimal)), BigInt(1 - exponent)]
  const doubled = decimal < 0 ? (1n << shift) / size : size << shift
  return { decimal, exponent, mantissa: (doubled + 1n) / 2n }
})
