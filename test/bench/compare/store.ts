import type { ClusterOptions } from '../cluster.ts'
import type { RunReport } from '../measure-run.ts'

export const comparedWorkloads = [
  'put',
  'get',
  'consistent-put',
  'consistent-get',
  'compare-and-set',
  'batch-put',
  'batch-get',
  'increment',
  'node-put',
  'node-get'
] as const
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
  /** The folder with the jar files of Cassandra, which is measured only if this is given. */
  readonly jars?: string
  readonly cassandraYaml?: object
  readonly jvmWarmupSeconds: number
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
  /** The workloads that the store can run. Default: all. */
  readonly workloads?: readonly ComparedWorkload[]
  /** Writes every key once. Rejects if a write fails. */
  preload(): Promise<void>
  run(turn: Turn): Promise<RunReport>
  /** Reads the key of the workload `increment`, which starts at 0. */
  readCounter(): Promise<number>
}

/** Anneal needs a further bucket for consistent keys. It has few keys, so that large data is loaded only once. */
const consistentKeysMax = 10_000

/** Returns the number of keys that a workload uses. */
export function keysOf(workload: ComparedWorkload, { keys }: CompareOptions): number {
  if (workload === 'increment') return 1
  const isConsistent = workload.startsWith('consistent-')
  return isConsistent ? Math.min(keys, consistentKeysMax) : keys
}

/** The keys of one request of the workloads with batches. */
export const batchKeys = 32
/** Those workloads have this many times fewer requests in flight than the others. */
const connectionsPerBatch = 8

/** Returns how many requests a workload has in flight, and how many keys each of them has. */
export function loadShapeOf(
  workload: ComparedWorkload,
  { connections }: CompareOptions
): { readonly inFlight: number; readonly keysPerBatch: number } {
  if (!workload.startsWith('batch-')) return { inFlight: connections, keysPerBatch: 1 }
  return { inFlight: Math.ceil(connections / connectionsPerBatch), keysPerBatch: batchKeys }
}
