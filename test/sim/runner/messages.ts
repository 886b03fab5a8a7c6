import type { LifeReport } from '../life.ts'
import type { LifeParameters } from '../life-parameters.ts'

/** A life to run: a seed and parameter overrides. */
export interface LifeTask {
  readonly seed: number
  readonly override: Partial<LifeParameters>
}

/** A worker's notice that it has loaded, or the result of a life. */
export type WorkerMessage =
  | { readonly kind: 'loaded' }
  | { readonly kind: 'lived'; readonly report: LifeReport; readonly cpuMs: number }
  | { readonly kind: 'threw'; readonly stack: string }
