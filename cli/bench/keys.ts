/** Every key name has the same length, which leaves room for this many keys. */
export const keyCountMax = 10 ** 10

export function keyName(number: number): string {
  return `key-${String(number).padStart(10, '0')}`
}

/** The skew of YCSB's Zipfian distribution. */
const zipfianExponent = 0.99

/** The functions that draw the number of a key, from 0 to `count - 1`. */
export const keyDistributions = {
  uniform: (count: number) => Math.floor(Math.random() * count),
  zipfian: drawZipfian
}

export type KeyDistribution = keyof typeof keyDistributions

/**
 * Draws key k with a probability proportional to 1 / (k + 1)^0.99. The method needs no table: W. Hörmann and
 * G. Derflinger, "Rejection-inversion to generate variates from monotone discrete distributions", 1996. The ring places
 * keys by their hash, so the popular keys are spread over the nodes.
 */
function drawZipfian(count: number): number {
  const power = 1 - zipfianExponent
  const areaUpTo = (rank: number) => (rank ** power - 1) / power
  const lowest = areaUpTo(1.5) - 1
  const highest = areaUpTo(count + 0.5)
  for (;;) {
    const area = lowest + Math.random() * (highest - lowest)
    const rank = Math.min(count, Math.max(1, Math.round((1 + area * power) ** (1 / power))))
    if (area >= areaUpTo(rank + 0.5) - rank ** -zipfianExponent) return rank - 1
  }
}
