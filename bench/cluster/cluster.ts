import { rmSync } from 'node:fs'
import { mkdir, mkdtemp, rm, statfs } from 'node:fs/promises'
import { join } from 'node:path'
import { AnnealClient, type BucketProperties } from '../../client/index.ts'
import { withAnyPorts } from '../../server/process/any-port.ts'
import { NodeProcess } from './node-process.ts'
import { waitFor } from './wait.ts'

const tmpfsType = 0x01021994

export type Durability = 'fsync' | 'os'
export type Cluster = readonly [NodeProcess, NodeProcess, NodeProcess]

export interface ClusterOptions {
  readonly program: string
  readonly durability: Durability
  /** The data goes into a temporary directory inside this one. */
  readonly directory: string
  /** Settings that override the caller's environment. */
  readonly environment?: NodeJS.ProcessEnv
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
  work: (cluster: Cluster) => Promise<T>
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
  const cluster = await createNodes(options, data)
  const onExit = (): void => {
    for (const node of cluster) void node.stop('SIGKILL')
    rmSync(data, { recursive: true, force: true })
  }
  process.on('exit', onExit)
  try {
    await Promise.all(cluster.map((node) => node.start(signal)))
    return await work(cluster)
  } finally {
    await Promise.all(cluster.map((node) => node.stop()))
    await rm(data, { recursive: true, force: true })
    process.off('exit', onExit)
  }
}

async function createNodes(options: ClusterOptions, directory: string): Promise<Cluster> {
  const addresses = await withAnyPorts(Array(6).fill('127.0.0.1:0'))
  const peers = addresses.slice(3)
  const env = {
    ANNEAL_LOG__LEVEL: 'warn',
    // The user's settings reach the nodes, so that their cost can be measured.
    ...process.env,
    ...options.environment,
    ANNEAL_CLUSTER__EXPECTED_NODES: '3',
    ANNEAL_DURABILITY: options.durability
  }
  const create = (id: string, index: number) => {
    const listen = { http: `${addresses[index]}`, peer: `${peers[index]}` }
    const flags = { id, data: join(directory, id), ...listen, seeds: peers.join(',') }
    return new NodeProcess({ program: options.program, flags, env })
  }
  return [create('n1', 0), create('n2', 1), create('n3', 2)]
}

/** Sets the conflict mode of a bucket and waits until every node knows it. */
export async function prepareBucket(
  urls: readonly string[],
  bucket: string,
  conflict: BucketProperties['conflict'],
  signal: AbortSignal
): Promise<void> {
  await new AnnealClient({ nodes: urls }).setBucket(bucket, { conflict })
  for (const url of urls) {
    const client = new AnnealClient({ nodes: [url] })
    const isKnown = async () => (await client.bucket(bucket)).conflict === conflict
    await waitFor(`${url} to learn that bucket ${bucket} is ${conflict}`, signal, isKnown)
  }
}
