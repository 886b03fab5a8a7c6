/** Options for property tests. The suite uses a fixed seed; `ANNEAL_LAW_RUNS=100000` tries that many new examples. */
export function lawRuns(runs: number): { readonly numRuns: number; readonly seed?: number } {
  const wanted = Number(process.env['ANNEAL_LAW_RUNS'] ?? 0)
  return wanted > 0 ? { numRuns: wanted } : { numRuns: runs, seed: 20261121 }
}
