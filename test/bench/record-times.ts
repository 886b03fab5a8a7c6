import type { RecordableHistogram } from 'node:perf_hooks'

/** Records a latency several times. A histogram takes no 0. */
export function recordTimes(histogram: RecordableHistogram, micros: number, times: number): void {
  for (let i = 0; i < times; i++) histogram.record(Math.max(1, micros))
}
