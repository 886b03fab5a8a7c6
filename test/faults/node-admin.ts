import type { TreeStatus } from '../../client/index.ts'
import type { ServerProcess } from '../support/server-process.ts'

const timeoutMs = 20_000

export interface HintBacklog {
  readonly target: string
  readonly count: number
  readonly bytes: number
}

/** A session in progress, as its initiator reports it. */
export interface SessionSeen {
  readonly peer: string
  readonly startedAt: string
  readonly rowsSent: number
  readonly rowsReceived: number
  readonly rowsToShip: number
}

export interface ReplicaSeen {
  readonly state: 'ok' | 'missing' | 'damaged' | 'unreachable'
  readonly versions: readonly { readonly tombstone: boolean }[]
}

export function treesOf(node: ServerProcess, verify: boolean): Promise<readonly TreeStatus[]> {
  return answerOf(node, `/admin/trees${verify ? '?verify=true' : ''}`)
}

export function hintsOf(node: ServerProcess): Promise<readonly HintBacklog[]> {
  return answerOf(node, '/admin/hints')
}

export async function sessionsOf(node: ServerProcess): Promise<readonly SessionSeen[]> {
  const { sessions } = await answerOf<{ sessions: SessionSeen[] }>(node, '/admin/repair')
  return sessions
}

/** Pauses or resumes a node's background repair. */
export async function setRepair(node: ServerProcess, order: 'pause' | 'resume'): Promise<void> {
  await answerOf(node, `/admin/repair/${order}`, 'POST')
}

/** Reads the node's own copy of a key. */
export async function heldBy(
  node: ServerProcess,
  bucket: string,
  key: string
): Promise<ReplicaSeen> {
  const path = `/admin/keys/${bucket}/${encodeURIComponent(key)}?local=true`
  const { replicas } = await answerOf<{ replicas: ReplicaSeen[] }>(node, path)
  const [own] = replicas
  if (own === undefined) throw new Error(`${node.id} is no replica of ${key}`)
  return own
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

export async function metricsOf(node: ServerProcess): Promise<MetricsReading> {
  const answer = await fetch(`${node.url}/metrics`, { signal: AbortSignal.timeout(timeoutMs) })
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
  if (!answer.ok)
    throw new Error(`${node.id} answered ${method} ${path} with ${answer.status} ${text}`)
  return JSON.parse(text) as T
}
