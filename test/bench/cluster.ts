import { rmSync } from 'node:fs'
import { mkdir, mkdtemp, rm, statfs } from 'node:fs/promises'
import { join } from 'node:path'
import type { Access } from '../../cli/bench/run-load.ts'
import { count } from '../../cli/common/format.ts'
import { NodeProcess } from '../../cli/demo/node-process.ts'
import { waitFor } from '../../cli/demo/wait-for.ts'
import { AnnealClient, type BucketProperties } from '../../client/index.ts'
import { assert } from '../../core/assert.ts'
import { withAnyPorts } from '../../server/process/any-port.ts'

const tmpfsType = 0x01021994

export type Durability = 'fsync' | 'os'
export type Cluster = readonly [NodeProcess, NodeProcess, NodeProcess]

/** Starts a further node that has the initial members as its seeds. */
export type AddNode = (id: string) => Promise<NodeProcess>

export interface ClusterOptions {
  readonly program: string
  readonly durability: Durability
  /** The data goes into a temporary directory inside this one. */
  readonly directory: string
  /** Settings that override the caller's environment. */
  readonly environment?: NodeJS.ProcessEnv
  /** The credentials that those settings call for. */
  readonly access?: Access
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
  work: (cluster: Cluster, addNode: AddNode) => Promise<T>
): Promise<T> {
  return withNodes(3, options, watcher, ([first, second, third], addNode) => {
    assert(first !== undefined && second !== undefined && third !== undefined, 'three nodes run')
    return work([first, second, third], addNode)
  })
}

/** Like `withCluster`, for any number of nodes. Fewer than three nodes each hold every key. */
export async function withNodes<T>(
  size: number,
  options: ClusterOptions,
  { progress, signal }: Watcher,
  work: (nodes: readonly NodeProcess[], addNode: AddNode) => Promise<T>
): Promise<T> {
  const { directory, durability } = options
  progress(`starting ${count(size, 'node')} with durability ${durability}`)
  await mkdir(directory, { recursive: true })
  if (durability === 'fsync' && (await statfs(directory)).type === tmpfsType) {
    progress(
      `warning: ${directory} is in memory, so fsync costs nothing; choose a disk with --data`
    )
  }
  const data = await mkdtemp(join(directory, 'anneal-bench-'))
  const addresses = await withAnyPorts(Array(2 * size).fill('127.0.0.1:0'))
  const seeds = addresses.filter((_, index) => index % 2 === 1).join(',')
  const nodes: NodeProcess[] = []
  const create = (id: string, [http = '', peer = '']: readonly string[]) => {
    const flags = { id, data: join(data, id), http, peer, seeds }
    const { program, access } = options
    const node = new NodeProcess({ program, access, flags, env: environmentOf(size, options) })
    nodes.push(node)
    return node
  }
  const cluster = Array.from({ length: size }, (_, i) =>
    create(`n${i + 1}`, addresses.slice(2 * i))
  )
  const addNode: AddNode = async (id) => {
    const node = create(id, await withAnyPorts(Array(2).fill('127.0.0.1:0')))
    await node.start(signal)
    return node
  }
  const onExit = (): void => {
    for (const node of nodes) void node.stop('SIGKILL')
    rmSync(data, { recursive: true, force: true })
  }
  process.on('exit', onExit)
  try {
    await Promise.all(cluster.map((node) => node.start(signal)))
    return await work(cluster, addNode)
  } finally {
    await Promise.all(nodes.map((node) => node.stop()))
    await rm(data, { recursive: true, force: true })
    process.off('exit', onExit)
  }
}

function environmentOf(size: number, options: ClusterOptions): NodeJS.ProcessEnv {
  const all = String(size)
  const fewer = {
    ANNEAL_REPLICATION__N: all,
    ANNEAL_REPLICATION__R: all,
    ANNEAL_REPLICATION__W: all
  }
  return {
    ANNEAL_LOG__LEVEL: 'warn',
    ...(size < 3 ? fewer : {}),
    // The user's settings reach the nodes, so that their cost can be measured.
    ...process.env,
    ...options.environment,
    ANNEAL_CLUSTER__EXPECTED_NODES: all,
    ANNEAL_DURABILITY: options.durability
  }
}

/** Sets the conflict mode of a bucket and waits until every node knows it. */
export async function prepareBucket(
  urls: readonly string[],
  bucket: string,
  type: BucketProperties['type'],
  signal: AbortSignal,
  access: Access = {}
): Promise<void> {
  await new AnnealClient({ nodes: urls, ...access }).setBucket(bucket, { type })
  for (const url of urls) {
    const client = new AnnealClient({ nodes: [url], ...access })
    const isKnown = async () => (await client.bucket(bucket)).type === type
    await waitFor(`${url} to learn that bucket ${bucket} is ${type}`, signal, isKnown)
  }
}
