/** The stores of a stage, with the data that its rows need. */
import { mkdtemp, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { prepareBucket } from '../../../cli/bench/fill-bucket.ts'
import { keyName } from '../../../cli/bench/keys.ts'
import { waitFor } from '../../../cli/common/wait-for.ts'
import { batches, consecutive } from '../../../core/lists.ts'
import { withAnyPorts } from '../../../server/process/any-port.ts'
import { fillInBatches, keysPerBatch } from '../batch-fill.ts'
import { type Cluster, type Watcher, withCluster } from '../cluster.ts'
import type { GoGenerator } from '../compare/go-generator.ts'
import { startEtcd } from '../compare/other-stores.ts'
import { probeEnvironment } from './allocations.ts'
import { fillCollections } from './redis-driver.ts'
import type { DataSet } from './rows.ts'
import { keysIn, type ScheduleOptions, type Stage } from './schedule.ts'

/** What the stores of a stage share. */
export interface Setting {
  readonly stage: Stage
  readonly options: ScheduleOptions
  readonly generator: GoGenerator
  /** Holds all data and files. */
  readonly folder: string
  readonly watcher: Watcher
}

interface Servers {
  readonly name: string
  readonly pids: readonly number[]
  readonly addresses: readonly string[]
}

export interface AnnealSide extends Servers {
  readonly kind: 'anneal'
  readonly nodes: Cluster
  readonly redisAddress: string
  /** An empty folder for exports and backups. */
  readonly folder: string
}

export type Side = AnnealSide | (Servers & { readonly kind: 'etcd' })

/** The members of the set in a document, and of a Redis collection. */
const members = { small: 10, large: 2000 }

/** Runs `work` on three loaded nodes of `program`, then stops them and removes their data. */
export async function withAnnealSide<T>(
  name: string,
  program: string,
  setting: Setting,
  work: (side: Side) => Promise<T>
): Promise<T> {
  const { stage, watcher } = setting
  const folder = await mkdtemp(join(setting.folder, 'nodes-'))
  const [redisAddress = ''] = await withAnyPorts(['127.0.0.1:0'])
  const options = {
    program,
    directory: folder,
    environment: {
      ...(stage.nodes === 'uncached' && { ANNEAL_STORAGE__ROW_CACHE_BYTES: '0' }),
      ...(setting.options.allocations && probeEnvironment(setting.folder))
    },
    firstNodeEnvironment: { ANNEAL_REDIS__LISTEN: redisAddress }
  }
  return withCluster(options, watcher, async (nodes) => {
    const side: AnnealSide = {
      kind: 'anneal',
      name,
      nodes,
      redisAddress,
      folder,
      addresses: nodes.map((node) => node.options.flags.http),
      // The row `cli-start` gives a node a new process.
      get pids() {
        return nodes.map(({ pid }) => pid)
      }
    }
    for (const data of new Set(stage.rows.map((row) => row.data))) {
      watcher.progress(`loading the data set ${data} into ${name}`)
      await load(side, data, setting)
    }
    return work(side)
  }).finally(() => rm(folder, { recursive: true, force: true }))
}

/** Writes a data set into the bucket of its name, or into the first Redis database. */
async function load(side: AnnealSide, data: DataSet, setting: Setting): Promise<void> {
  const { valueBytes } = setting.stage
  const keys = keysIn(data, valueBytes, setting.options)
  const clients = side.nodes.map((node) => node.client)
  const { client } = side.nodes[0]
  const count = data.startsWith('large') ? members.large : members.small
  if (data === 'empty') return
  if (data === 'strings') return preload('anneal-redis', [side.redisAddress], keys, setting)
  if (data.endsWith('collections')) return fillCollections(side.redisAddress, data, keys, count)
  if (data.endsWith('documents')) {
    await prepareBucket(clients, data, 'crdt')
    const adds = consecutive(0, count).map((value) => ({ op: 'add', path: '/set', value }) as const)
    for (const ops of batches(adds, 100)) {
      await Promise.all(consecutive(0, keys).map((key) => client.patch(data, keyName(key), ops)))
    }
    return
  }
  if (data === 'lww' || data === 'consistent') await prepareBucket(clients, data, data)
  await fillInBatches(client, { bucket: data, keys, valueBytes, signal: setting.watcher.signal })
}

async function preload(
  store: 'anneal-redis' | 'etcd',
  addresses: readonly string[],
  keys: number,
  { stage, generator, watcher }: Setting
): Promise<void> {
  const { valueBytes } = stage
  const plan = {
    store,
    addresses,
    keys,
    valueBytes,
    keysPerBatch: keysPerBatch(stage),
    inFlight: 1,
    seed: 0
  }
  const isReady = async () =>
    (await generator.run({ ...plan, operation: 'ready' }).catch(() => null)) !== null
  await waitFor(`${store} to become ready`, watcher.signal, isReady)
  await generator.run({ ...plan, operation: 'preload' })
}

/** Runs `work` on three loaded members of etcd, then stops them and removes their data. All rows share their keys. */
export async function withEtcdSide<T>(
  program: string,
  setting: Setting,
  work: (side: Side) => Promise<T>
): Promise<T> {
  setting.watcher.progress('starting and loading 3 members of etcd')
  const folder = await mkdtemp(join(setting.folder, 'etcd-'))
  const servers = await startEtcd(program, folder)
  const killAll = () => Promise.all(servers.map((server) => server.kill()))
  process.on('exit', killAll)
  try {
    const addresses = servers.map(({ address }) => address)
    const keys = keysIn('default', setting.stage.valueBytes, setting.options)
    await preload('etcd', addresses, keys, setting)
    return await work({
      kind: 'etcd',
      name: 'etcd',
      addresses,
      pids: servers.map(({ pid }) => pid)
    })
  } finally {
    await killAll()
    process.off('exit', killAll)
    await rm(folder, { recursive: true, force: true })
  }
}
