import type { IncomingMessage } from 'node:http'
import { Histogram } from 'prom-client'
import type { Node } from '../../node/node.ts'
import type { Admission } from '../../http/admission.ts'

const dataPrefix = '/kv/'
const unrecordedMax = 64
const operations = new Map(
  ['GET', 'HEAD', 'PUT', 'DELETE', 'POST'].map((method) => [method, method.toLowerCase()])
)

/** Counts responses and measures the latency of data requests, up to the start of the response. */
export class RequestMetrics {
  readonly #durations: Histogram<'operation'>
  /** Durations that the histogram has not seen yet. Recording many in a row is cheaper than one per request. */
  readonly #unrecorded: { operation: string; durationMs: number }[] = []
  readonly #node: Node

  constructor(node: Node, admission: Admission) {
    this.#node = node
    const { metrics } = node
    this.#durations = new Histogram({
      name: 'anneal_http_request_duration_seconds',
      help: 'Latency of data requests',
      labelNames: ['operation'],
      buckets: [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10],
      registers: [metrics.registry],
      collect: () => this.#flush()
    })
    metrics.expose({
      anneal_http_requests_in_flight: ['Running data requests', () => admission.requestsInFlight],
      anneal_http_bytes_in_flight: ['Bytes of bodies in memory', () => admission.bytesInFlight]
    })
  }

  record({ method = '', url = '' }: IncomingMessage, arrivedMs: number, status: number): void {
    const { metrics, foreground, overview } = this.#node
    const operation = url.startsWith(dataPrefix) ? operations.get(method) : undefined
    metrics.countResponse(operation ?? 'other', status)
    // A flood of refusals must not distort the latency by which repair is paced.
    if (operation === undefined || status === 401 || status === 403) return
    const durationMs = performance.now() - arrivedMs
    if (this.#unrecorded.push({ operation, durationMs }) === unrecordedMax) this.#flush()
    overview.load.observe(operation === 'get' || operation === 'head', durationMs, status)
    // The latency of a listing or a batch depends on its size, so it must not slow repair down.
    const isOneKey = url.includes('/', dataPrefix.length)
    if (isOneKey && status < 500) foreground.observe(durationMs)
  }

  #flush(): void {
    for (const { operation, durationMs } of this.#unrecorded.splice(0)) {
      this.#durations.observe({ operation }, durationMs / 1000)
    }
  }
}
