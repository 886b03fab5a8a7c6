import type { RandomSource } from './ports.ts'

export interface BackoffLimits {
  readonly minMs: number
  readonly maxMs: number
}

/** Exponential backoff with jitter, so that nodes that failed together do not retry together. */
export function backoffMs(failures: number, limits: BackoffLimits, random: RandomSource): number {
  const exponent = Math.min(Math.max(failures, 1) - 1, 30)
  const fullMs = Math.min(limits.maxMs, limits.minMs * 2 ** exponent)
  return fullMs * (0.5 + random.fraction() / 2)
}
