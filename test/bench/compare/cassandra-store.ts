import { resolve } from 'node:path'
import { replication, withCassandra } from '../cassandra/cassandra-nodes.ts'
import type { Watcher } from '../cluster.ts'
import { showNumber } from '../figures.ts'
import type { GoGenerator } from './go-generator.ts'
import {
  type ComparedWorkload,
  type CompareOptions,
  keysOf,
  loadShapeOf,
  type Store
} from './store.ts'

const yaml = {
  // Paxos v2 needs fewer round trips than the default. With this purging, a transaction need not wait for its commit.
  paxos_variant: 'v2',
  paxos_state_purging: 'repaired',
  // A JVM that has just started misses the default limits. These are the limit of the generator.
  cas_contention_timeout: '10s',
  read_request_timeout: '10s',
  write_request_timeout: '10s'
}
/** On a few busy cores, the compiler gets little time at its usual priority. Only root may raise it. */
const javaOptions = ['-XX:ThreadPriorityPolicy=1', '-XX:CompilerThreadPriority=-10']

/** Cassandra advises against batches of several partitions, and has no increment that returns its result. */
const workloads = [
  'put',
  'get',
  'consistent-put',
  'consistent-get',
  'compare-and-set',
  'node-put',
  'node-get'
] as const

/** The workloads alternate in runs of this length, because the JVM discards compiled code when a new workload takes other paths. */
const warmupRunMs = 3000

/** Runs `work` on three nodes of Cassandra, then stops them and removes their data. */
export function withCassandraStore<T>(
  jars: string,
  options: CompareOptions,
  generator: GoGenerator,
  watcher: Watcher,
  work: (store: Store) => Promise<T>
): Promise<T> {
  const tuning = { yaml: { ...yaml, ...options.cassandraYaml }, javaOptions }
  return withCassandra(resolve(jars), tuning, options, watcher, (nodes) => {
    const { addresses } = nodes
    const pids = nodes.pids()
    const planOf = (operation: ComparedWorkload) => ({
      store: 'cassandra' as const,
      addresses,
      operation,
      keys: keysOf(operation, options),
      valueBytes: options.valueBytes,
      ...loadShapeOf(operation, options)
    })
    const warmUp = async (): Promise<void> => {
      const used = workloads.filter((workload) => options.workloads.includes(workload))
      const endMs = performance.now() + 1000 * options.jvmWarmupSeconds
      for (let seed = options.turns + 1; used.length > 0 && performance.now() < endMs; seed++) {
        const rates = []
        for (const workload of used) {
          const plan = { ...planOf(workload), seed, durationMs: warmupRunMs }
          const { opsPerSecond } = await generator.measure(plan, pids)
          rates.push(`${workload} ${showNumber(opsPerSecond)}`)
        }
        watcher.progress(`warming up Cassandra, keys per second: ${rates.join(', ')}`)
      }
    }
    return work({
      name: 'Cassandra',
      pids,
      workloads,
      async preload() {
        await nodes.define(`CREATE KEYSPACE bench WITH ${replication}`)
        await nodes.define('CREATE TABLE bench.kv (key text PRIMARY KEY, value blob)')
        await generator.run({ ...planOf('put'), operation: 'preload', seed: 0 })
        await warmUp()
      },
      run: ({ workload, turn, durationMs }) =>
        generator.measure({ ...planOf(workload), seed: turn, durationMs }, pids),
      readCounter: () => Promise.reject(new Error('Cassandra does not run the workload increment'))
    })
  })
}
