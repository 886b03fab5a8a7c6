import type { IncomingMessage } from 'node:http'
import { LatencyHistogram } from '../../core/latency-histogram.ts'
import type { Node } from '../node/node.ts'
import type { Admission } from './admission.ts'

const dataPrefix = '/kv/'
const operations = new Map(
  ['GET', 'HEAD', 'PUT', 'DELETE', 'POST'].map((method) => [method, method.toLowerCase()])
)

/** Counts responses and measures the latency of data requests, up to the start of the response. */
export class RequestMetrics {
  readonly latencies = new Map<string, LatencyHistogram>()
  readonly #node: Node

  constructor(node: Node, admission: Admission) {
    this.#node = node
    const { metrics } = node
    metrics.durations(
      'anneal_http_request_duration_seconds',
      'How long data requests take',
      'operation',
      this.latencies
    )
    metrics.gauge(
      'anneal_http_requests_in_flight',
      'Data requests in progress',
      () => admission.requestsInFlight
    )
    metrics.gauge(
      'anneal_http_bytes_in_flight',
      'Bytes of bodies and large answers held',
      () => admission.bytesInFlight
    )
  }

  record({ method = '', url = '' }: IncomingMessage, arrivedMs: number, status: number): void {
    const { metrics, foreground } = this.#node
    const operation = url.startsWith(dataPrefix) ? operations.get(method) : undefined
    metrics.countResponse(operation ?? 'other', status)
    if (operation === undefined) return
    const durationMs = performance.now() - arrivedMs
    if (!this.latencies.has(operation)) this.latencies.set(operation, new LatencyHistogram())
    this.latencies.get(operation)?.observe(durationMs)
    // The latency of a listing or a batch depends on its size, so it must not slow repair down.
    const isOneKey = url.includes('/', dataPrefix.length)
    if (isOneKey && status < 500) foreground.observe(durationMs)
  }
}
