import { cp, rename, rm } from 'node:fs/promises'
import { sumOf } from '../../core/lists.ts'
import { forEachAtOnce } from '../../core/waiting.ts'
import { amount } from '../../core/wording.ts'
import { commandName } from '../../server/process/package-root.ts'
import { waitFor } from '../common/wait-for.ts'
import { defaultNode } from '../connection/cluster-connection.ts'
import type { DemoCluster, Say } from './demo-cluster.ts'
import { differingPartitions, readTrees } from './differing-partitions.ts'
import type { NodeProcess } from './node-process.ts'

const bucket = 'demo'
const writers = 64

/**
 * Makes a node lose keys: copies its data, writes the keys, then restores the copy. All replicas acknowledged the writes, so
 * there are no hints and only anti-entropy finds the loss. Background repair stays paused until `demo repair`.
 */
export async function diverge(
  cluster: DemoCluster,
  node: NodeProcess,
  keys: number,
  say: Say
): Promise<{ diverged: string; keysMissing: number; partitionsDiffering: number }> {
  const { id, data } = node.options.flags
  const [first = node] = cluster.nodes
  const copy = `${data}.copy`
  const whileDown = async (work: () => Promise<void>) => {
    await cluster.kill(node)
    try {
      await work()
    } finally {
      await cluster.start([node])
    }
  }
  for (const { client } of cluster.running) await client.switchRepair('pause')
  say('paused background repair on every node, so that you can inspect the difference')
  await whileDown(async () => {
    await rm(copy, { recursive: true, force: true })
    await cp(data, copy, { recursive: true })
  })
  say(`copied the data of ${id}; writing ${amount(keys, 'key')} to all replicas`)
  // Each call writes other keys, so that the old copy has none of them.
  const prefix = await unusedPrefix(first)
  const keyName = (number: number) => `${prefix}-${number + 1}`
  await forEachAtOnce(Array(keys).keys(), writers, async (number) => {
    await first.client.put(bucket, keyName(number), `value ${number + 1}`, { w: 'all' })
  })
  for (const { client } of cluster.running) {
    const isDrained = async () => (await client.hints()).every((backlog) => backlog.count === 0)
    await waitFor('hints to be delivered; see `anneal hints`', cluster.signal, isDrained)
  }
  await whileDown(async () => {
    await rm(data, { recursive: true, force: true })
    await rename(copy, data)
  })
  const all = await readTrees(cluster.running, cluster.signal)
  const keysMissing = sumOf(await readTrees([node], cluster.signal), (own) => {
    const replicas = all.filter(({ partition }) => partition === own.partition)
    return Math.max(0, ...replicas.map((tree) => tree.keys - own.keys))
  })
  const partitionsDiffering = differingPartitions(all).length
  const loss = `${amount(keysMissing, 'key')} missing in ${amount(partitionsDiffering, 'partition')}`
  say(`${id} is back with the old copy: ${loss}`)
  const nodeOption = first.url === defaultNode ? '' : ` --node ${first.url}`
  say(`  one of them: ${commandName} key ${bucket} ${keyName(0)}${nodeOption}`)
  return { diverged: id, keysMissing, partitionsDiffering }
}

/** Returns `lost` the first time, and then `lost2`, `lost3` and so on. */
async function unusedPrefix({ client }: NodeProcess): Promise<string> {
  for (let number = 1; ; number++) {
    const prefix = number === 1 ? 'lost' : `lost${number}`
    const { keys } = await client.list(bucket, { prefix: `${prefix}-`, limit: 1 })
    if (keys.length === 0) return prefix
  }
}
