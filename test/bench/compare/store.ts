import type { ClusterOptions } from '../cluster.ts'
import type { RunReport } from '../measure-run.ts'

export const comparedWorkloads = ['put', 'get', 'consistent-put', 'increment'] as const
export type ComparedWorkload = (typeof comparedWorkloads)[number]

export interface CompareOptions extends ClusterOptions {
  readonly workloads: readonly ComparedWorkload[]
  readonly turns: number
  readonly seconds: number
  readonly warmupSeconds: number
  readonly keys: number
  readonly connections: number
  readonly valueBytes: number
  /** The programs of the other stores, as paths or as names on the PATH. */
  readonly etcd: string
  readonly valkey: string
}

/** One run of a workload, on random keys among the first `keys`. */
interface Turn {
  readonly workload: ComparedWorkload
  readonly keys: number
  /** The number of the turn. Turn 0 is the warm-up. */
  readonly turn: number
  readonly durationMs: number
}

/** Three running processes of one store, with the load generator for them. */
export interface Store {
  readonly name: string
  readonly pids: readonly number[]
  /** Writes every key once. Rejects if a write fails. */
  preload(): Promise<void>
  run(turn: Turn): Promise<RunReport>
  /** Reads the key of the workload `increment`, which starts at 0. */
  readCounter(): Promise<number>
}

/** Anneal needs a second bucket for consistent puts. They use few keys, so that large data is loaded only once. */
const consistentKeysMax = 10_000

/** Returns the number of keys that a workload uses. */
export function keysOf(workload: ComparedWorkload, { keys }: CompareOptions): number {
  if (workload === 'increment') return 1
  return workload === 'consistent-put' ? Math.min(keys, consistentKeysMax) : keys
}

/** Returns the size of a batch of the preload. An etcd transaction takes at most 128 operations and 1.5 MiB. */
export function keysPerBatch({ valueBytes }: CompareOptions): number {
  return Math.min(128, Math.ceil((256 * 1024) / (valueBytes + 1)))
}
