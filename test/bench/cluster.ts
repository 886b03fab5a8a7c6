import { rmSync } from 'node:fs'
import { mkdir, mkdtemp, rm, statfs } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { differingPartitions, readTrees } from '../../cli/demo/differing-partitions.ts'
import { NodeProcess } from '../../cli/demo/node-process.ts'
import { assert } from '../../core/assert.ts'
import { amount } from '../../core/wording.ts'
import { withAnyPorts } from '../../server/process/any-port.ts'

const tmpfsType = 0x01021994
const pollMs = 100

export type Cluster = readonly [NodeProcess, NodeProcess, NodeProcess]

export interface ClusterOptions {
  readonly program: string
  /** The data goes into a temporary directory inside this one. */
  readonly directory: string
  /** Settings that override the caller's environment. */
  readonly environment?: NodeJS.ProcessEnv
  /** Further settings of the first node, such as an address. */
  readonly firstNodeEnvironment?: NodeJS.ProcessEnv
}

export interface Watcher {
  /** Called at the start of each step. */
  readonly progress: (step: string) => void
  readonly signal: AbortSignal
}

/** Runs `work` on three new nodes on loopback, then stops them and removes their data. */
export function withCluster<T>(
  options: ClusterOptions,
  watcher: Watcher,
  work: (cluster: Cluster) => Promise<T>
): Promise<T> {
  return withNodes(3, options, watcher, ([first, second, third]) => {
    assert(first !== undefined && second !== undefined && third !== undefined, 'three nodes run')
    return work([first, second, third])
  })
}

/** Like `withCluster`, for any number of nodes. */
export async function withNodes<T>(
  size: number,
  options: ClusterOptions,
  { progress, signal }: Watcher,
  work: (nodes: readonly NodeProcess[]) => Promise<T>
): Promise<T> {
  const { directory } = options
  progress(`starting ${amount(size, 'node')}`)
  await mkdir(directory, { recursive: true })
  if ((await statfs(directory)).type === tmpfsType) {
    progress(
      `warning: ${directory} is in memory, so fsync costs nothing; choose a disk with --data`
    )
  }
  const data = await mkdtemp(join(directory, 'anneal-bench-'))
  const addresses = await withAnyPorts(Array(2 * size).fill('127.0.0.1:0'))
  const seeds = addresses.filter((_, index) => index % 2 === 1).join(',')
  const common = environmentOf(size, options)
  const nodes = Array.from({ length: size }, (_, index) => {
    const id = `n${index + 1}`
    const [http = '', peer = ''] = addresses.slice(2 * index)
    const flags = { id, data: join(data, id), http, peer, seeds }
    const env = index === 0 ? { ...common, ...options.firstNodeEnvironment } : common
    return new NodeProcess({ program: options.program, flags, env })
  })
  const onExit = (): void => {
    for (const node of nodes) void node.stop('SIGKILL')
    rmSync(data, { recursive: true, force: true })
  }
  process.on('exit', onExit)
  try {
    await Promise.all(nodes.map((node) => node.start(signal)))
    return await work(nodes)
  } finally {
    await Promise.all(nodes.map((node) => node.stop()))
    await rm(data, { recursive: true, force: true })
    process.off('exit', onExit)
  }
}

function environmentOf(size: number, options: ClusterOptions): NodeJS.ProcessEnv {
  return {
    ANNEAL_LOG__LEVEL: 'warn',
    // The user's settings reach the nodes, so that their cost can be measured.
    ...process.env,
    ...options.environment,
    ANNEAL_CLUSTER__EXPECTED_NODES: String(size)
  }
}

/** Gives acknowledged writes up to `waitMs` to reach the last replica. Returns the partitions that still differ. */
export async function waitForEqualTrees(
  nodes: readonly NodeProcess[],
  waitMs: number,
  signal: AbortSignal
) {
  const deadline = performance.now() + waitMs
  for (;;) {
    const differing = differingPartitions(await readTrees(nodes, signal))
    if (differing.length === 0 || performance.now() >= deadline) return differing
    await sleep(pollMs)
  }
}
