import { Counter, Gauge, Registry } from 'prom-client'
import { type ErrorCode, errorCodes } from '../../../core/errors.ts'
import { readRepairOutcomes } from '../../../repair/read-repair.ts'

/** The label values of a series and its value. A null value omits the series. */
type Sample = readonly [labels: string | readonly string[], value: number | null]
export type MetricEntry = [help: string, read: () => number | Iterable<Sample>, ...labels: string[]]
/** Metrics by name. Names that end in `_total` are counters, the others gauges. */
export type MetricTable = Readonly<Record<string, MetricEntry>>

/** The host of a member, or null if the member runs alone. */
type SharedHostOf = (id: string) => string | null

/** The labels whose values are ids of members. */
const memberLabels = new Set(['peer', 'target'])

/** A node's Prometheus registry and event counters. Several nodes can share one process. */
export class NodeMetrics {
  readonly registry = new Registry()

  readonly batches = this.#counter('anneal_storage_batches_total', 'Batches written')
  readonly batchOperations = this.#counter('anneal_storage_batch_operations_total', 'Rows written')
  readonly batchBytes = this.#counter('anneal_storage_batch_bytes_total', 'Bytes written')
  readonly damagedRows = this.#counter('anneal_storage_damaged_rows_total', 'Damaged rows found')
  readonly unreadableSlices = this.#counter(
    'anneal_storage_unreadable_slices_total',
    'Key ranges that could not be read'
  )
  readonly incarnations = this.#counter(
    'anneal_storage_incarnations_total',
    'Incarnations started at run time because data was missing or damaged'
  )
  readonly readRepairs = this.#counter('anneal_read_repairs_total', 'Read repairs', 'outcome')
  readonly staleReplicas = this.#counter('anneal_read_stale_replicas_total', 'Stale read replies')
  readonly speculations = this.#counter('anneal_read_speculations_total', 'Speculative reads')
  readonly epochMismatches = this.#counter(
    'anneal_peer_epoch_mismatches_total',
    'Peer requests refused for a ring epoch mismatch'
  )
  readonly #overloaded = this.#counter('anneal_http_overloaded_total', 'Requests shed under load')
  readonly #problems = this.#counter('anneal_http_problems_total', 'Error responses', 'code')
  readonly #responses = this.#counter(
    'anneal_http_responses_total',
    'HTTP responses',
    'operation',
    'status'
  )

  #sharedHostOf: SharedHostOf = () => null

  constructor() {
    // A series must exist at 0 for `rate` to see its first increase.
    for (const code of errorCodes) this.#problems.inc({ code }, 0)
    for (const outcome of readRepairOutcomes) this.readRepairs.inc({ outcome }, 0)
  }

  countProblem(code: ErrorCode): void {
    this.#problems.inc({ code })
    if (code === 'overloaded') this.#overloaded.inc()
  }

  countResponse(operation: string, status: number): void {
    this.#responses.inc({ operation, status: String(status) })
  }

  /**
   * Adds the labels by which alerts fire once for each host. All series get `host` and `node` if this node has the setting
   * `node.host`. A series about a peer that shares its host gets `peer_host` or `target_host`.
   */
  labelHosts(
    self: { readonly id: string; readonly host: string | null },
    sharedHostOf: SharedHostOf
  ): void {
    if (self.host !== null) this.registry.setDefaultLabels({ host: self.host, node: self.id })
    this.#sharedHostOf = sharedHostOf
  }

  /** Registers metrics whose values are read at scrape time. */
  expose(table: MetricTable): void {
    const hosts = () => this.#sharedHostOf
    for (const [name, [help, read, ...names]] of Object.entries(table)) {
      const labelNames = names.flatMap((one) =>
        memberLabels.has(one) ? [one, `${one}_host`] : one
      )
      const Metric = name.endsWith('_total') ? Counter : Gauge
      const metric = new Metric({ name, help, labelNames, registers: [this.registry], collect })
      function collect(): void {
        const result = read()
        const samples: Iterable<Sample> = typeof result === 'number' ? [[[], result]] : result
        metric.reset()
        for (const [labels, value] of samples) {
          if (value !== null) metric.labels(labelsOf(names, [labels].flat(), hosts())).inc(value)
        }
      }
    }
  }

  #counter(name: string, help: string, ...labelNames: string[]): Counter {
    return new Counter({ name, help, labelNames, registers: [this.registry] })
  }
}

function labelsOf(names: readonly string[], values: readonly string[], hostOf: SharedHostOf) {
  const labels: Record<string, string> = {}
  for (const [i, name] of names.entries()) {
    const value = values[i] ?? ''
    const host = memberLabels.has(name) ? hostOf(value) : null
    labels[name] = value
    if (host !== null) labels[`${name}_host`] = host
  }
  return labels
}
