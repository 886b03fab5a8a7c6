import { setTimeout as sleep } from 'node:timers/promises'
import { addErrors } from '../../cli/bench/statistics.ts'
import { proveEqual, sampleKeys, waitForEqualTrees } from '../../cli/demo/differing-partitions.ts'
import type { NodeProcess } from '../../cli/demo/node-process.ts'
import { waitForMembers } from '../../cli/demo/wait-for.ts'
import { sum } from '../../core/sum.ts'
import { type Cluster, type Watcher, withCluster } from './cluster.ts'
import type { GeneratorPool } from './generator/pool.ts'
import { type HintsReport, summarizeHints } from './hints-report.ts'
import {
  type ForegroundOptions,
  prepareForeground,
  type RunPhase,
  underLoad
} from './repair/foreground.ts'

export interface HintsOptions extends ForegroundOptions {
  /** The number of keys to write while the third node is down. */
  readonly hints: number
  readonly phaseSeconds: number
}

const bucket = 'bench-hints'
const pollMs = 1000
/** The benchmark fails if the backlog does not shrink for this long. The governor may pause for a minute. */
const stalledSecondsMax = 120
const convergenceMs = 30_000

/**
 * Measures hinted handoff: stops the third node, writes keys, restarts the node, and records foreground latency until all
 * hints are delivered. Rejects if a node fails or delivery stalls.
 */
export function runHintsBenchmark(
  options: HintsOptions,
  generator: GeneratorPool,
  watcher: Watcher
): Promise<HintsReport> {
  const { hints, phaseSeconds, connections, valueBytes } = options
  const { progress, signal } = watcher
  const observe = (phase: RunPhase, name: string) => {
    progress(`${name}: ${phaseSeconds} seconds`)
    return phase(name, () => sleep(phaseSeconds * 1000, undefined, { signal }))
  }
  return withCluster(options, watcher, async (cluster) => {
    const survivors = cluster.slice(0, 2)
    const urls = survivors.map(({ url }) => url)
    await waitForMembers(cluster, signal)
    const load = await prepareForeground(generator, { ...options, urls, keys: hints }, signal)
    const outage = await underLoad(generator, load, async (phase) => {
      await observe(phase, 'all nodes up')
      await cluster[2].stop()
      await waitForMembers(survivors, signal, [cluster[2].id])
      await observe(phase, 'one node down')
    })

    progress(`writing ${hints} keys that the third node misses`)
    const writes = { urls, bucket, operation: 'put', connections, valueBytes } as const
    const fillSeconds = await generator.fill(writes, hints)
    const backlog = await readBacklog(survivors)
    const recovery = await underLoad(generator, load, async (phase) => {
      await observe(phase, 'down, hints waiting')
      const seconds = await drain(cluster, phase, phaseSeconds, watcher)
      await observe(phase, 'afterwards')
      return seconds
    })

    await waitForEqualTrees(cluster, convergenceMs, signal)
    progress('every node recomputes its trees from its rows')
    return summarizeHints({
      fillSeconds,
      drainSeconds: recovery.result,
      ...backlog,
      phases: [...outage.phases, ...recovery.phases],
      errors: addErrors([outage, recovery]),
      proof: await proveEqual(cluster, bucket, sampleKeys(hints), signal)
    })
  })
}

/** Restarts the third node and returns the seconds until no hint is left. */
async function drain(cluster: Cluster, phase: RunPhase, phaseSeconds: number, watcher: Watcher) {
  const { progress, signal } = watcher
  const watchBacklog = async (): Promise<number> => {
    const endMs = performance.now() + phaseSeconds * 1000
    for (;;) {
      for (const node of cluster) node.assertRunning()
      const { hints } = await readBacklog(cluster.slice(0, 2))
      if (hints === 0 || performance.now() >= endMs) return hints
      await sleep(pollMs, undefined, { signal })
    }
  }
  const startedAt = performance.now()
  let left = await phase('draining', () => cluster[2].start(signal).then(watchBacklog))
  for (let stalled = 0; left > 0; ) {
    progress(`${left} hints are left`)
    const before = left
    left = await phase('draining', watchBacklog)
    stalled = left < before ? 0 : stalled + phaseSeconds
    if (stalled >= stalledSecondsMax) throw new Error(`delivery stalled with ${left} hints left`)
  }
  return (performance.now() - startedAt) / 1000
}

async function readBacklog(nodes: readonly NodeProcess[]) {
  const all = (await Promise.all(nodes.map(({ client }) => client.hints()))).flat()
  return {
    hints: sum(all.map(({ count }) => count)),
    hintBytes: sum(all.map(({ bytes }) => bytes))
  }
}
