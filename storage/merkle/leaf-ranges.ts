/** Joins ascending leaves into ranges, so that one scan reads leaves with at most `gapMax` others between them. */
export function leafRangesOf(leaves: readonly number[], gapMax: number) {
  const ranges: { first: number; end: number }[] = []
  for (const leaf of leaves) {
    const last = ranges.at(-1)
    if (last !== undefined && leaf - last.end <= gapMax) last.end = leaf + 1
    else ranges.push({ first: leaf, end: leaf + 1 })
  }
  return ranges
}
