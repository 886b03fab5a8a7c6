import type { Histogram, Registry } from 'prom-client'
import { siblingsCeiling } from '../../../core/limits.ts'
import { sum } from '../../../core/lists.ts'
import { usualSiblingsMax } from '../../status/collect/key-costs.ts'

const name = 'anneal_read_siblings'
const bounds = [0, 1, 2, 4, usualSiblingsMax, 16, 32, 64]

/** The histogram of the siblings that gets have found. prom-client's own would allocate several objects for every get. */
export class SiblingHistogram {
  /** The number of gets for each number of siblings. */
  readonly #gets = new Float64Array(siblingsCeiling + 1)

  constructor(registry: Registry) {
    const metric = { name, help: 'Siblings that a get has found', type: 'histogram' }
    const collector = { ...metric, get: () => ({ ...metric, values: this.#series() }) }
    // A registry needs only the name and `get` of a metric.
    registry.registerMetric(collector as unknown as Histogram)
  }

  observe(siblings: number): void {
    const at = Math.min(siblings, siblingsCeiling)
    this.#gets[at] = (this.#gets[at] ?? 0) + 1
  }

  #series(): { metricName: string; labels: object; value: number }[] {
    const gets = [...this.#gets]
    const series = (suffix: string, value: number, labels = {}) => ({
      metricName: `${name}_${suffix}`,
      labels,
      value
    })
    return [
      ...bounds.map((le) => series('bucket', sum(gets.slice(0, le + 1)), { le })),
      series('bucket', sum(gets), { le: '+Inf' }),
      series('sum', sum(gets.map((count, siblings) => count * siblings))),
      series('count', sum(gets))
    ]
  }
}
