/** Finds the first index at which the monotonic predicate holds, or `length`. */
export function firstIndex(length: number, isBeyond: (index: number) => boolean): number {
  let first = 0
  let end = length
  while (first < end) {
    const middle = (first + end) >>> 1
    if (isBeyond(middle)) end = middle
    else first = middle + 1
  }
  return first
}
