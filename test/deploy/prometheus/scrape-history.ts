import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ServerProcess } from '../../processes/harness/server-process.ts'
import { tryCommand } from '../container-command.ts'
import { metricsOf, rules, rulesPath } from './rules.ts'

/** The values of one scrape of all nodes, by series. */
export type Scrape = ReadonlyMap<string, number>

const stepSeconds = 15
const usedMetrics = new Set(rules.flatMap(({ expr }) => metricsOf(expr)))

/** Scrapes the metrics that the rules use. The label `instance` is the id of the node. */
export async function scrape(nodes: readonly ServerProcess[]): Promise<Scrape> {
  const values = new Map<string, number>()
  for (const { id, url, isRunning } of nodes) {
    const text = isRunning ? `up 1\n${await (await fetch(`${url}/metrics`)).text()}` : 'up 0'
    for (const [, name = '', labels = '', value = ''] of text.matchAll(
      /^(\w+)(?:\{(.*)\})? (\S+)$/gm
    )) {
      if (!usedMetrics.has(name)) continue
      const series = `${name}{job="anneal",instance="${id}",${labels}}`
      values.set(series, Number(value.replace('Inf', 'Infinity')))
    }
  }
  return values
}

/** Stretches real scrapes over the time that a state usually lasts, so that the rules are judged with their real durations. */
export class ScrapeHistory {
  readonly #steps: Scrape[] = []

  /** Holds the gauges of `after`. At each step, the counters rise by as much as they did since `before`. */
  hold(seconds: number, before: Scrape, after: Scrape): void {
    for (let held = 0; held < seconds; held += stepSeconds) {
      const last = this.#steps.at(-1)
      const next = (series: string, value: number) =>
        series.includes('_total{')
          ? (last?.get(series) ?? 0) + value - (before.get(series) ?? 0)
          : value
      this.#steps.push(new Map([...after].map(([series, value]) => [series, next(series, value)])))
    }
  }

  /** Lists the alerts that have fired at any time, as "SEVERITY NAME" and the nodes in their labels. Needs promtool. */
  async alerts(directory: string): Promise<string[]> {
    const names = new Set(this.#steps.flatMap((step) => [...step.keys()]))
    const input = [...names].map((series) => ({
      series,
      values: this.#steps
        .map((step) => String(step.get(series) ?? 'stale').replace('Infinity', 'Inf'))
        .join(' ')
    }))
    const query = {
      expr: 'count_over_time(ALERTS{alertstate="firing"}[1d])',
      eval_time: `${(this.#steps.length - 1) * stepSeconds}s`,
      exp_samples: []
    }
    const interval = `${stepSeconds}s`
    const file = join(directory, 'history.yml')
    const tests = [{ interval, input_series: input, promql_expr_test: [query] }]
    writeFileSync(
      file,
      JSON.stringify({ rule_files: [rulesPath], evaluation_interval: interval, tests })
    )
    // promtool shows the result of a query only if it differs from the expected one, which is empty.
    const { code, stdout, stderr } = await tryCommand(['promtool', 'test', 'rules', file])
    const found = [...(stdout + stderr).matchAll(/\{alertname=[^}]*\}/g)].map(([labels]) =>
      ['severity', 'alertname', 'instance', 'peer', 'target']
        .flatMap((label) => new RegExp(`\\b${label}="(.*?)"`).exec(labels)?.[1] ?? [])
        .join(' ')
    )
    assert.equal(code === 0, found.length === 0, stdout + stderr)
    return [...new Set(found)].sort()
  }
}
