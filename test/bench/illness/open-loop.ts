import { setTimeout as sleep } from 'node:timers/promises'

export const keyCount = 300
export const requestLimitMs = 5000
/** The first part of an illness, in which a store may still have to notice it. */
export const onsetMs = 3000

interface KeyRequest {
  readonly operation: 'get' | 'put'
  readonly key: number
  /** Which of the two healthy nodes gets the request. */
  readonly node: number
}

/** Sends one request, and rejects unless it succeeds. */
export type Send = (request: KeyRequest, signal: AbortSignal) => Promise<unknown>

/** The times count from the start of the illness, so a load that begins earlier has a negative `fromMs`. */
export interface Schedule {
  readonly fromMs: number
  readonly untilMs: number
  /** Requests per second. */
  readonly rate: number
}

export interface Sample {
  readonly dueMs: number
  /** The time from `dueMs` to the end of the response, or null if the request failed. */
  readonly latencyMs: number | null
}

/** In the latencies, a failed request counts as `requestLimitMs`. A store would otherwise gain by failing quickly. */
export interface Figures {
  readonly onsetMaxMs: number
  /** The percentiles cover the requests after the onset. */
  readonly p50Ms: number
  readonly p99Ms: number
  readonly failed: number
  readonly requests: number
}

/** Sends each request when it is due, without waiting for earlier ones. Resolves once all requests have ended. */
export async function runOpenLoop(
  send: Send,
  { fromMs, untilMs, rate }: Schedule,
  stop: AbortSignal
): Promise<Sample[]> {
  const startMs = performance.now()
  const nowMs = () => fromMs + performance.now() - startMs
  const measure = async (request: KeyRequest, dueMs: number): Promise<Sample> => {
    try {
      await send(request, AbortSignal.timeout(requestLimitMs))
      return { dueMs, latencyMs: nowMs() - dueMs }
    } catch {
      return { dueMs, latencyMs: null }
    }
  }
  const samples: Promise<Sample>[] = []
  for (let index = 0; !stop.aborted; index++) {
    const dueMs = fromMs + (index * 1000) / rate
    if (dueMs >= untilMs) break
    // A timer can fire a little early.
    while (nowMs() < dueMs) await sleep(Math.max(1, dueMs - nowMs()))
    samples.push(measure(requestAt(index), dueMs))
  }
  return Promise.all(samples)
}

/** Each node gets a read and a write in turn. */
function requestAt(index: number): KeyRequest {
  return {
    operation: index % 4 < 2 ? 'get' : 'put',
    key: Math.floor(Math.random() * keyCount),
    node: index % 2
  }
}

export function figuresOf(samples: readonly Sample[]): Figures {
  const onset = samples.filter(({ dueMs }) => dueMs < onsetMs)
  const afterwards = samples.filter(({ dueMs }) => dueMs >= onsetMs)
  return {
    onsetMaxMs: latencyMsAt(onset, 100),
    p50Ms: latencyMsAt(afterwards, 50),
    p99Ms: latencyMsAt(afterwards, 99),
    failed: samples.filter(({ latencyMs }) => latencyMs === null).length,
    requests: samples.length
  }
}

/** Returns a percentile of the latencies, or NaN for no samples. A failed request counts as `requestLimitMs`. */
export function latencyMsAt(samples: readonly Sample[], percent: number): number {
  const sorted = samples.map(({ latencyMs }) => latencyMs ?? requestLimitMs).sort((a, b) => a - b)
  return sorted[Math.ceil((sorted.length * percent) / 100) - 1] ?? Number.NaN
}
