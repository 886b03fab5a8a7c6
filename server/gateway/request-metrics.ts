import { Histogram } from 'prom-client'
import type { NodeMetrics } from '../node/metrics/node-metrics.ts'
import { type GatewayOperation, requestTreatments } from './request-treatments.ts'

export interface RequestMetricsParts {
  readonly metrics: Pick<NodeMetrics, 'registry' | 'countResponse'>
  readonly foreground: { observe(durationMs: number): void }
  readonly overview: {
    readonly load: { observe(isRead: boolean, durationMs: number, status: number): void }
  }
}

/** Counts responses and measures the latency of data requests, up to the start of the response. */
export class RequestMetrics {
  readonly #durations: Histogram<'operation'>
  readonly #node: RequestMetricsParts

  constructor(node: RequestMetricsParts) {
    this.#node = node
    this.#durations = new Histogram({
      name: 'anneal_http_request_duration_seconds',
      help: 'Latency of data requests',
      labelNames: ['operation'],
      buckets: [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10],
      registers: [node.metrics.registry]
    })
  }

  /**
   * Records a response. `startedMs` is when the request had arrived completely and was admitted, or null if it never
   * was.
   */
  record(
    operation: GatewayOperation,
    status: number,
    arrivedMs: number,
    startedMs: number | null,
    nowMs: number
  ): void {
    const { metrics, foreground, overview } = this.#node
    const { isData, isWatch, isRead, turns } = requestTreatments[operation]
    metrics.countResponse(isData ? operation : 'other', status)
    // A flood of refusals must not distort the latency.
    if (!isData || isWatch || status === 401 || status === 403 || status === 429) return
    const durationMs = nowMs - arrivedMs
    this.#durations.observe({ operation }, durationMs / 1000)
    overview.load.observe(isRead, durationMs, status)
    // The time of an upload is left out. Otherwise a client could pause repair by sending slowly.
    if (turns === null && startedMs !== null && status < 500) foreground.observe(nowMs - startedMs)
  }
}
