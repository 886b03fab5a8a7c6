import type { RepairRunStatus, TreeStatus } from '../../../client/index.ts'
import { bearer, rootToken } from '../harness/root-token.ts'
import type { ServerProcess } from '../harness/server-process.ts'

const timeoutMs = 20_000

export function treesOf(node: ServerProcess, verify: boolean): Promise<readonly TreeStatus[]> {
  return answerOf(node, `/admin/trees${verify ? '?verify=true' : ''}`)
}

/** Runs an incremental repair, and resolves with its result. Rejects if it takes longer than `seconds`. */
export async function repairOn(node: ServerProcess, seconds: number): Promise<RepairRunStatus> {
  const { id } = await answerOf<{ id: string }>(node, '/admin/repair', 'POST')
  const status = () => answerOf<RepairRunStatus>(node, `/admin/repair/${id}`)
  await node.until('through a repair', async () => (await status()).state !== 'running', seconds)
  return status()
}

/** A reading of one node's metrics. */
export class MetricsReading {
  readonly #samples: ReadonlyMap<string, number>

  constructor(samples: ReadonlyMap<string, number>) {
    this.#samples = samples
  }

  /** Sums the samples with this name and these labels. */
  sum(name: string, labels: Readonly<Record<string, string>> = {}): number {
    const wanted = Object.entries(labels).map(([label, value]) => `${label}="${value}"`)
    let sum = 0
    for (const [sample, value] of this.#samples) {
      const isOfIt = sample === name || sample.startsWith(`${name}{`)
      if (isOfIt && wanted.every((part) => sample.includes(part))) sum += value
    }
    return sum
  }
}

export async function metricsOf(node: Pick<ServerProcess, 'url'>): Promise<MetricsReading> {
  const answer = await fetch(`${node.url}/metrics`, {
    headers: bearer(rootToken),
    signal: AbortSignal.timeout(timeoutMs)
  })
  const samples = (await answer.text()).split('\n').flatMap((line): [string, number][] => {
    const [, sample = '', value] = /^(anneal_\S*(?:\{.*\})?) (\S+)$/.exec(line) ?? []
    return sample === '' ? [] : [[sample, Number(value)]]
  })
  return new MetricsReading(new Map(samples))
}

/** Rejects on a timeout or a status other than 2xx. */
async function answerOf<T>(node: ServerProcess, path: string, method = 'GET'): Promise<T> {
  const signal = AbortSignal.timeout(timeoutMs)
  const answer = await fetch(`${node.url}${path}`, { method, signal })
  const text = await answer.text()
  if (!answer.ok) throw new Error(`${node.id} answered ${path} with ${answer.status} ${text}`)
  return JSON.parse(text) as T
}
