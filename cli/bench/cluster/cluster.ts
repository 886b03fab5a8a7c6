import { rmSync } from 'node:fs'
import { mkdir, mkdtemp, rm, statfs } from 'node:fs/promises'
import { join } from 'node:path'
import { AnnealClient, type BucketProperties } from '../../../client/index.ts'
import { withAnyPorts } from '../../../server/process/any-port.ts'
import type { Access } from '../generator/run-load.ts'
import { NodeProcess } from './node-process.ts'
import { waitFor } from './wait.ts'

const tmpfsType = 0x01021994

export type Durability = 'fsync' | 'os'
export type Cluster = readonly [NodeProcess, NodeProcess, NodeProcess]

/** Starts a further node that has the first three as its seeds. */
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
export async function withCluster<T>(
  options: ClusterOptions,
  { progress, signal }: Watcher,
  work: (cluster: Cluster, addNode: AddNode) => Promise<T>
): Promise<T> {
  const { directory, durability } = options
  progress(`starting 3 nodes with durability ${durability}`)
  await mkdir(directory, { recursive: true })
  if (durability === 'fsync' && (await statfs(directory)).type === tmpfsType) {
    progress(
      `warning: ${directory} is in memory, so fsync costs nothing; choose a disk with --data`
    )
  }
  const data = await mkdtemp(join(directory, 'anneal-bench-'))
  const addresses = await withAnyPorts(Array(6).fill('127.0.0.1:0'))
  const seeds = addresses.filter((_, index) => index % 2 === 1).join(',')
  const nodes: NodeProcess[] = []
  const create = (id: string, [http = '', peer = '']: readonly string[]) => {
    const flags = { id, data: join(data, id), http, peer, seeds }
    const { program, access } = options
    const node = new NodeProcess({ program, access, flags, env: environmentOf(options) })
    nodes.push(node)
    return node
  }
  const cluster: Cluster = [
    create('n1', addresses),
    create('n2', addresses.slice(2)),
    create('n3', addresses.slice(4))
  ]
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

function environmentOf(options: ClusterOptions): NodeJS.ProcessEnv {
  return {
    ANNEAL_LOG__LEVEL: 'warn',
    // The user's settings reach the nodes, so that their cost can be measured.
    ...process.env,
    ...options.environment,
    ANNEAL_CLUSTER__EXPECTED_NODES: '3',
    ANNEAL_DURABILITY: options.durability
  }
}

/** Sets the conflict mode of a bucket and waits until every node knows it. */
export async function prepareBucket(
  urls: readonly string[],
  bucket: string,
  conflict: BucketProperties['conflict'],
  signal: AbortSignal,
  access: Access = {}
): Promise<void> {
  await new AnnealClient({ nodes: urls, ...access }).setBucket(bucket, { conflict })
  for (const url of urls) {
    const client = new AnnealClient({ nodes: [url], ...access })
    const isKnown = async () => (await client.bucket(bucket)).conflict === conflict
    await waitFor(`${url} to learn that bucket ${bucket} is ${conflict}`, signal, isKnown)
  }
}
