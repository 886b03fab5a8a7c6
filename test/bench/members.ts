import { setTimeout as sleep } from 'node:timers/promises'
import { addErrors } from '../../cli/bench/statistics.ts'
import { proveEqual, readTrees, waitForEqualTrees } from '../../cli/demo/differing-partitions.ts'
import type { NodeProcess } from '../../cli/demo/node-process.ts'
import { waitForMembers } from '../../cli/demo/wait-for.ts'
import type { ChangeRequest } from '../../client/index.ts'
import { sum } from '../../core/sum.ts'
import { type AddNode, type Cluster, type Watcher, withCluster } from './cluster.ts'
import { GeneratorPool } from './generator/pool.ts'
import { type MeasuredChange, type MembersReport, summarizeMembers } from './members-report.ts'
import {
  type ForegroundOptions,
  prepareForeground,
  type RunPhase,
  underLoad
} from './repair/foreground.ts'

export interface MembersOptions extends ForegroundOptions {
  readonly keys: number
  readonly phaseSeconds: number
}

interface Run extends Watcher {
  readonly options: MembersOptions
  readonly cluster: Cluster
  readonly addNode: AddNode
}

const bucket = 'bench-members'
const replicas = 3
const pollMs = 250
const convergenceMs = 30_000

/**
 * Measures membership changes. Under reads and writes, three nodes become five, then four, and a dead one is
 * replaced. Last, one more node joins without load. Rejects if a node fails or a copy is missing or left behind.
 */
export function runMembersBenchmark(
  options: MembersOptions,
  generator: GeneratorPool,
  watcher: Watcher
): Promise<MembersReport> {
  const { keys, connections, valueBytes } = options
  const { progress, signal } = watcher
  return withCluster(options, watcher, async (cluster, addNode) => {
    const run = { ...watcher, options, cluster, addNode }
    const urls = cluster.slice(0, 2).map(({ url }) => url)
    await waitForMembers(cluster, signal)
    // A write that was forwarded to the node that gets killed has an unknown outcome, and answers 504.
    const writes = {
      ...(await prepareForeground(generator, { ...options, urls }, signal)),
      triesNextNode: true
    }
    progress(`writing ${keys} keys`)
    await generator.fill({ urls, bucket, operation: 'put', connections, valueBytes }, keys)
    const rows = sum((await readTrees(cluster, signal)).map((tree) => tree.keys))
    const reads = {
      ...writes,
      operation: 'get',
      bucket,
      keys: { kind: 'random', count: keys, seed: options.seed }
    } as const
    const readers = new GeneratorPool(1, signal)
    const written = await underLoad(generator, writes, (phaseOfWrites) =>
      underLoad(readers, reads, (phaseOfReads) =>
        changeUnderLoad(run, (name, work) => phaseOfWrites(name, () => phaseOfReads(name, work)))
      )
    ).finally(() => readers.stop())
    const read = written.result
    const { changes, running, departed } = read.result
    const last = await addNode('n7')
    changes.push(await change(run, 'one joins, no load', { join: [last.id] }))
    const members = [...running, last]
    await waitForEqualTrees(members, convergenceMs, signal)
    progress('every node recomputes its trees from its rows')
    const proof = await proveEqual(members, bucket, [], signal)
    await checkCopies([...members, departed], rows, signal)
    const errors = addErrors([written, read])
    const retries = written.retries + read.retries
    return summarizeMembers({
      changes,
      writes: written.phases,
      reads: read.phases,
      retries,
      errors,
      proof
    })
  })
}

async function changeUnderLoad(run: Run, phase: RunPhase) {
  const { options, cluster, addNode, progress, signal } = run
  const [first, second, third] = cluster
  const changes: MeasuredChange[] = []
  // Each change is compared with the time just before it, because more processes share the machine as it goes on.
  const measure = async (name: string, request: ChangeRequest) => {
    progress(`before "${name}": ${options.phaseSeconds} seconds`)
    await phase(`before ${name}`, () => sleep(options.phaseSeconds * 1000, undefined, { signal }))
    changes.push(await phase(name, () => change(run, name, request)))
  }
  const [fourth, fifth] = [await addNode('n4'), await addNode('n5')]
  await measure('two join', { join: [fourth.id, fifth.id] })
  await measure('one leaves', { leave: [third.id] })
  const sixth = await addNode('n6')
  await fourth.stop('SIGKILL')
  await waitForMembers([first], signal, [fourth.id])
  await measure('a dead one is replaced', { replace: { [fourth.id]: sixth.id } })
  return { changes, running: [first, second, fifth, sixth], departed: third }
}

/** Commits a change and waits until the former replicas are empty. */
async function change(run: Run, name: string, request: ChangeRequest): Promise<MeasuredChange> {
  const { cluster, progress, signal } = run
  const { client } = cluster[0]
  progress(name)
  await client.stageChange(request)
  const plan = await client.planChange()
  const startedAt = performance.now()
  await client.commitChange(plan.digest)
  let fillSeconds = 0
  for (;;) {
    const { state, change, history } = await client.membership()
    const seconds = (performance.now() - startedAt) / 1000
    if (state !== 'filling') fillSeconds ||= seconds
    if (change === null) {
      const rowsPlanned = sum(plan.moves.map(({ rows }) => rows))
      return { name, rowsPlanned, rowsMoved: history.at(-1)?.rowsMoved ?? 0, fillSeconds, seconds }
    }
    const down = change.waitingFor.find(({ reason }) => reason.startsWith('is down'))
    if (down !== undefined) throw new Error(`node ${down.node} has failed`)
    await sleep(pollMs, undefined, { signal })
  }
}

/** The load only overwrites keys, so the nodes together must hold as many rows as at the start. */
async function checkCopies(nodes: readonly NodeProcess[], rows: number, signal: AbortSignal) {
  const trees = await readTrees(nodes, signal)
  const held = sum(trees.map(({ keys }) => keys))
  const partitions = new Set(trees.map(({ partition }) => partition)).size
  if (held === rows && trees.length === replicas * partitions) return
  throw new Error(`the nodes hold ${held} rows in ${trees.length} partitions, and had ${rows}`)
}
