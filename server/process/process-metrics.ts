import { monitorEventLoopDelay } from 'node:perf_hooks'
import { collectDefaultMetrics, type Metric, Registry } from 'prom-client'

/** Returns a function that gives the p99 event-loop delay since its previous call, in milliseconds. */
export function watchEventLoop(): () => number {
  const resolutionMs = 10
  const histogram = monitorEventLoopDelay({ resolution: resolutionMs })
  histogram.enable()
  return () => {
    const delayMs = histogram.count === 0 ? 0 : histogram.percentile(99) / 1e6 - resolutionMs
    histogram.reset()
    return Math.max(0, delayMs)
  }
}

/** The default metrics of prom-client. Call this once per process: their observers cannot be released. */
export function createProcessMetrics(): readonly Metric[] {
  const register = new Registry()
  collectDefaultMetrics({ register, prefix: 'anneal_' })
  // promtool rejects gauges that end in `_total`. These are sums of other gauges.
  const kept = register.getMetricsAsArray().filter(({ name }) => !/_active_\w+_total$/.test(name))
  return kept.flatMap(({ name }) => register.getSingleMetric(name) ?? [])
}
