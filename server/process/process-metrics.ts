import { monitorEventLoopDelay } from 'node:perf_hooks'
import { collectDefaultMetrics, type Metric, Registry } from 'prom-client'

/**
 * Returns a function that gives the p99 event-loop delay since its previous call, in milliseconds. The monitor wakes
 * the process a hundred times a second, so it runs only while the function is called regularly.
 */
export function watchEventLoop(): () => number {
  const resolutionMs = 10
  const histogram = monitorEventLoopDelay({ resolution: resolutionMs })
  const disable = setTimeout(() => histogram.disable(), 1000).unref()
  return () => {
    const isFresh = !histogram.enable() && histogram.count > 0
    const delayMs = isFresh ? histogram.percentile(99) / 1e6 - resolutionMs : 0
    histogram.reset()
    disable.refresh()
    return Math.max(0, delayMs)
  }
}

/** The default metrics of prom-client. Call this once per process: their observers cannot be released. */
export function createProcessMetrics(): readonly Metric[] {
  const register = new Registry()
  // The percentiles of the lag are left out, because their monitor would wake an idle process all the time.
  collectDefaultMetrics({ register, prefix: 'anneal_', eventLoopMonitoringPrecision: 3_600_000 })
  // promtool rejects gauges that end in `_total`. These are sums of other gauges.
  const dropped = /_active_\w+_total$|_eventloop_lag_\w+_seconds$/
  const kept = register.getMetricsAsArray().filter(({ name }) => !dropped.test(name))
  return kept.flatMap(({ name }) => register.getSingleMetric(name) ?? [])
}
