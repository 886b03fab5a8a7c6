import { Histogram } from 'prom-client'
import type { StatisticsApi } from '../api/gateway-api.ts'
import type { LoadCounts } from '../status/collect/load-recorder.ts'
import { type GatewayOperation, requestTreatments } from './request-treatments.ts'

export type RequestStatistics = Pick<
  StatisticsApi,
  'registry' | 'countResponse' | 'observeLoad' | 'observeForeground' | 'countShed' | 'countProblem'
>

/** Counts responses and measures the latency of data requests, up to the start of the response. */
export class RequestMetrics {
  readonly #durations: Histogram<'operation'>
  readonly #statistics: RequestStatistics

  constructor(statistics: RequestStatistics) {
    this.#statistics = statistics
    this.#durations = new Histogram({
      name: 'anneal_http_request_duration_seconds',
      help: 'Latency of data requests',
      labelNames: ['operation'],
      buckets: [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10],
      registers: [statistics.registry]
    })
  }

  /** Records a request that was abandoned or refused before it had a ticket. It has no latency. */
  recordUnread(operation: GatewayOperation, status: number): void {
    const statistics = this.#statistics
    const { isData, isRead } = requestTreatments[operation]
    statistics.countResponse(operation, status)
    if (!isData) return
    const errors = Number(status >= 500)
    statistics.observeLoad({ reads: Number(isRead), writes: Number(!isRead), errors }, null)
    if (errors === 0) return
    statistics.countProblem('overloaded')
    statistics.countShed()
  }

  /**
   * Records a response. `startedMs` is when the request had arrived completely and was admitted, or null if it never
   * was. `keys` counts the operations of a batch that is recorded as one response.
   */
  record(
    operation: GatewayOperation,
    status: number,
    arrivedMs: number,
    startedMs: number | null,
    nowMs: number,
    keys: LoadCounts | null = null
  ): void {
    const statistics = this.#statistics
    const { isData, isWatch, isRead, turns } = requestTreatments[operation]
    statistics.countResponse(isData ? operation : 'other', status)
    // A flood of refusals must not distort the latency.
    if (!isData || isWatch || status === 401 || status === 403 || status === 429) return
    const durationMs = nowMs - arrivedMs
    this.#durations.observe({ operation }, durationMs / 1000)
    const own = { reads: Number(isRead), writes: Number(!isRead), errors: Number(status >= 500) }
    statistics.observeLoad(keys ?? own, durationMs)
    // The time of an upload is left out. Otherwise a client could pause repair by sending slowly.
    if (turns === null && startedMs !== null && status < 500)
      statistics.observeForeground(nowMs - startedMs)
  }
}
