interface MetricFamily {
  readonly type: string
  readonly help: string
}

export interface Metrics {
  readonly families: ReadonlyMap<string, MetricFamily>
  /** By name and labels as they are written. */
  readonly samples: ReadonlyMap<string, number>
}

// prom-client writes `Nan` if nothing was measured, and Prometheus accepts any case.
const sample =
  /^([a-zA-Z_:][a-zA-Z0-9_:]*)(\{(?:[a-zA-Z_]\w*="(?:[^"\\\n]|\\["\\n])*",?)*\})? (-?[0-9.]+(?:e[+-]?[0-9]+)?|Na[Nn]|[+-]?Inf)$/

/**
 * Parses the Prometheus text format strictly. Throws for a malformed line, a duplicate sample, or a sample without TYPE
 * and HELP.
 */
export function parseMetrics(text: string): Metrics {
  const families = new Map<string, MetricFamily>()
  const helps = new Map<string, string>()
  const samples = new Map<string, number>()
  for (const line of text.split('\n')) {
    if (line === '') continue
    const [, keyword, name = '', rest = ''] = /^# (HELP|TYPE) (\S+) (.*)$/.exec(line) ?? []
    if (keyword === 'HELP') helps.set(name, rest)
    else if (keyword === 'TYPE') {
      if (families.has(name)) throw new Error(`${name} is described twice`)
      families.set(name, { type: rest, help: helps.get(name) ?? '' })
    } else {
      const [, metric = '', labels = '', value = ''] = sample.exec(line) ?? []
      if (metric === '') throw new Error(`no line of the format: ${line}`)
      const family = metric.replace(/_(bucket|sum|count)$/, '')
      if (!families.has(metric) && families.get(family)?.type !== 'histogram') {
        throw new Error(`no TYPE before ${line}`)
      }
      const id = metric + labels
      if (samples.has(id)) throw new Error(`${id} comes twice`)
      samples.set(id, Number(value.replace('Inf', 'Infinity')))
    }
  }
  return { families, samples }
}
