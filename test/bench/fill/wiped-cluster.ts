import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { readFile, rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { prepareBucket } from '../../../cli/bench/fill-bucket.ts'
import { keyName } from '../../../cli/bench/keys.ts'
import { waitForMembers } from '../../../cli/common/wait-for.ts'
import { NodeProcess } from '../../../cli/demo/node-process.ts'
import { withAnyPorts } from '../../../server/process/any-port.ts'
import { parseMetrics } from '../../support/parse-metrics.ts'
import type { Cluster } from '../cluster.ts'
import {
  type FillBench,
  fillBucketName,
  noHealing,
  patientClient,
  readShipped,
  startAtRest,
  waitForCompactions,
  withSettings,
  writeKeys
} from './bench-nodes.ts'
import { cloneFiles, keepTemplate, wipe } from './template.ts'

/** The nodes vote only in a cluster that has a consistent bucket. */
const consistentBucketName = 'bench-votes'
const consistentKeys = 100
export const fastRounds = { ANNEAL_REPAIR__INTERVAL_MS: '1000' }
/** A key log of this size no longer lists the loaded keys. */
const keyLogBytesMax = 1_000_000
const pollMs = 500
const progressMs = 30_000

/** Returns the folder with the pristine files of the three nodes, each under its id. */
export function clusterTemplateOf({ template }: FillBench): string {
  return join(dirname(template), 'wiped-template')
}

/** Runs `work` on three running nodes that each have all keys. The first call loads them. */
export async function withFullCluster<T>(bench: FillBench, work: (nodes: Cluster) => Promise<T>) {
  const template = clusterTemplateOf(bench)
  const nodes = await createNodes(bench)
  await keepTemplate(bench, template, async () => {
    await keepTemplate(bench, nodes[0].options.flags.data, () => loadFirst(bench, nodes))
    await whileRunning(bench, nodes, noHealing, (all) => cloneOthers(bench, all))
    await whileRunning(bench, nodes, fastRounds, (all) => quiesce(bench, all))
    for (const { id, options } of nodes) await cloneFiles(options.flags.data, join(template, id))
  })
  for (const { id, options } of nodes) {
    await wipe(options.flags.data)
    await cloneFiles(join(template, id), options.flags.data)
  }
  return whileRunning(bench, nodes, {}, work)
}

/** Starts the nodes with further settings, runs `work` once they are at rest, and stops them. */
export async function whileRunning<T>(
  { signal }: FillBench,
  [first, second, third]: Cluster,
  env: NodeJS.ProcessEnv,
  work: (nodes: Cluster) => Promise<T>
): Promise<T> {
  const nodes = [
    withSettings(first, env),
    withSettings(second, env),
    withSettings(third, env)
  ] as const
  try {
    await Promise.all(nodes.map((node) => startAtRest(node, signal)))
    await waitForMembers(nodes, signal)
    return await work(nodes)
  } finally {
    await Promise.all(nodes.map((node) => node.stop()))
  }
}

export async function createNodes({ program, template }: FillBench): Promise<Cluster> {
  // The members of a kept cluster must return at their addresses.
  const file = join(dirname(template), 'wiped-addresses.txt')
  const kept = existsSync(file) ? (await readFile(file, 'utf8')).split(' ') : null
  const addresses = kept ?? (await withAnyPorts(Array(6).fill('127.0.0.1:0')))
  await writeFile(file, addresses.join(' '))
  const seeds = addresses.filter((_, index) => index % 2 === 1).join(',')
  const env = {
    ANNEAL_LOG__LEVEL: 'warn',
    // The fewest partitions give the fullest leaves.
    ANNEAL_CLUSTER__PARTITIONS: '8',
    ...process.env,
    ANNEAL_CLUSTER__EXPECTED_NODES: '3'
  }
  const create = (index: number) => {
    const id = `n${index + 1}`
    const [http = '', peer = ''] = addresses.slice(2 * index)
    const flags = { id, data: join(dirname(template), `wiped-${id}`), http, peer, seeds }
    return new NodeProcess({ program, flags, env })
  }
  return [create(0), create(1), create(2)]
}

/** Writes the keys to the first node alone. Cloning the others from it is much faster than writing three replicas. */
async function loadFirst(bench: FillBench, nodes: Cluster): Promise<void> {
  const { keys, progress, signal } = bench
  for (const { options } of nodes) await rm(options.flags.data, { recursive: true, force: true })
  await whileRunning(bench, nodes, noHealing, async (all) => {
    await prepareBucket(all.map(patientClient), fillBucketName, 'lww')
    await Promise.all(all.slice(1).map((node) => node.stop()))
    progress(`writing ${keys} keys`)
    await writeKeys(bench, all[0], keys)
    await waitForCompactions(all[0], signal)
  })
}

async function cloneOthers(bench: FillBench, nodes: Cluster): Promise<void> {
  for (const node of nodes.slice(1)) {
    bench.progress(`cloning ${node.id}`)
    await waitForMembers(nodes, bench.signal)
    await node.stop()
    await wipe(node.options.flags.data)
    await runClone(bench, node, nodes[0])
    await node.start(bench.signal)
  }
}

/** Adds the consistent keys, and waits until the nodes have no work left that would disturb a measurement. */
export async function quiesce(bench: FillBench, nodes: Cluster): Promise<void> {
  const { progress, signal } = bench
  progress('waiting until the nodes are proven equal')
  await prepareBucket(nodes.map(patientClient), consistentBucketName, 'consistent')
  for (const node of nodes) await waitUntilBack(bench, node)
  for (let key = 0; key < consistentKeys; key++) {
    await patientClient(nodes[0]).put(consistentBucketName, keyName(key), 'value')
  }
  while ((await patientClient(nodes[0]).repair()).keyLog.bytes > keyLogBytesMax) {
    await sleep(pollMs, undefined, { signal })
  }
  for (const node of nodes) await waitForCompactions(node, signal)
}

/** Runs `anneal clone` with the settings of a stopped node, and returns what it has printed. */
export async function runClone(
  { signal }: FillBench,
  node: NodeProcess,
  source: NodeProcess,
  more: readonly string[] = []
): Promise<string> {
  const { program, flags, env } = node.options
  const settings = Object.entries(flags).flatMap(([name, value]) => [`--${name}`, value])
  const args = [program, 'clone', '--from', source.url, '--json', ...settings, ...more]
  return (await promisify(execFile)(process.execPath, args, { env, signal })).stdout
}

/** Waits until a node votes in all partitions and was found equal to both peers in each. Returns the time at which it first voted. */
export async function waitUntilBack({ progress, signal }: FillBench, node: NodeProcess) {
  const client = patientClient(node)
  while (!(await votes(node))) await sleep(pollMs, undefined, { signal })
  const votedMs = performance.now()
  for (let shownMs = votedMs; ; await sleep(pollMs, undefined, { signal })) {
    const { neverEqual } = (await client.repair()).summary
    if (neverEqual === 0) return votedMs
    if (performance.now() - shownMs < progressMs) continue
    shownMs = performance.now()
    const { rowsShipped } = await readShipped(node)
    progress(`  ${rowsShipped} rows were shipped, and ${neverEqual} comparisons are left`)
  }
}

async function votes(node: NodeProcess): Promise<boolean> {
  node.assertRunning()
  const client = patientClient(node)
  // The metric is also 0 before the node has learned of the consistent bucket.
  if ((await client.bucket(consistentBucketName)).type !== 'consistent') return false
  const { samples } = parseMetrics(await client.metrics())
  return samples.get('anneal_consistent_partitions_abstaining') === 0
}
