import { unnamedRegion } from '../../../ring/replication.ts'
import { partitionOf } from '../../../ring/ring-position.ts'
import { changeBucket } from '../../../server/data/change-bucket.ts'
import type { Node } from '../../../server/node/node.ts'
import { illnesses } from '../faults/illnesses.ts'
import { failuresWhileSilent, silences } from '../faults/silent-node.ts'
import type { SimCluster } from '../world/sim-cluster.ts'
import { harmOfIllness } from './sick-node.ts'
import { curedAfterMs, untruthUnderFaults } from './status-check.ts'

const keysWhileSilent = 24
const hotWrites = 300
const healedAfterMs = 3000

const putOf = (text: string) => ({ contentType: 'text/plain', meta: [], value: Buffer.from(text) })

interface Circumstances {
  readonly hasExactClocks: boolean
  /** The links and disks are so fast that an illness stands out. */
  readonly isFast: boolean
}

/**
 * Injects one fault at a time into a healed cluster, and checks the promises that hold only then. The history of a life
 * cannot show them, because its faults overlap. Applies to three or more replicas in one region.
 */
export async function brokenPromise(
  cluster: SimCluster,
  { hasExactClocks, isFast }: Circumstances
) {
  const random = cluster.random.fork('promises')
  const { ring } = cluster.present[0]?.node?.cluster ?? {}
  if (ring === undefined || !ring.replication.has(unnamedRegion) || ring.replicas(0).length < 3)
    return null
  const silent = random.pick(cluster.present.filter(({ id }) => ring.memberIds.includes(id)))
  const [how, silence] = random.pick(Object.entries(silences))
  const [name, illness] = random.pick(Object.entries(illnesses))
  const harm = isFast ? await harmOfIllness(cluster, silent, illness) : null
  if (harm !== null)
    return { invariant: 'sick node', detail: `while ${silent.id} ${name}: ${harm}` }
  if (isFast) await cluster.time.advance(curedAfterMs)
  const survivor = await valueThatSurvivesDelete(cluster)
  if (survivor !== null) return { invariant: 'delete', detail: survivor }
  const lost = hasExactClocks ? await laterWriteThatLoses(cluster) : null
  if (lost !== null) return { invariant: 'last write', detail: lost }
  const [failure] = await failuresWhileSilent(cluster, silent, silence, keysWhileSilent)
  if (failure !== undefined)
    return { invariant: 'silent node', detail: `while ${silent.id} ${how}: ${failure}` }
  const untruth = isFast ? await untruthUnderFaults(cluster, cluster.random.fork('status')) : null
  return untruth === null ? null : { invariant: 'status', detail: untruth }
}

/** Deletes without a context, through a replica that has missed the put and cannot read the others. */
async function valueThatSurvivesDelete(cluster: SimCluster): Promise<string | null> {
  const bucket = 'blind deletes'
  const { stale, other } = cutOneReplica(cluster, bucket)
  await cluster.settle(other.data.put(bucket, 'k', { ...putOf('private'), sloppy: false }))
  const deleting = stale.data.delete(bucket, 'k', { w: 1, timeoutMs: 500, sloppy: false })
  const reply = await cluster.settle(deleting).catch(() => null)
  const values = await valuesAfterHealing(cluster, other, bucket)
  if (reply === null || values.length === 0) return null
  return `${stale.id} acknowledged a delete, and a value from before it remains`
}

/** Writes one key many times in a millisecond, and then once through a replica that has missed those writes. */
async function laterWriteThatLoses(cluster: SimCluster): Promise<string | null> {
  const bucket = 'hot writes'
  const properties = { type: 'lww', ttlSeconds: null, r: null, w: null } as const
  await cluster.settle(changeBucket(replicasOf(cluster, bucket).other, bucket, properties))
  await cluster.time.advance(healedAfterMs)
  const { stale, other } = cutOneReplica(cluster, bucket)
  const put = (node: Node, text: string) => node.data.put(bucket, 'k', { ...putOf(text), w: 1 })
  await cluster.settle(Promise.all(Array.from({ length: hotWrites }, () => put(other, 'old'))))
  await cluster.settle(put(stale, 'new'))
  const values = await valuesAfterHealing(cluster, other, bucket)
  return values.join() === 'new' ? null : `a later write through ${stale.id} lost to a hot key`
}

function replicasOf(cluster: SimCluster, bucket: string) {
  const nodes = cluster.present.flatMap(({ node }) => node ?? [])
  const { ringPosition } = nodes[0]?.data.checkKey(bucket, 'k') ?? {}
  const ids =
    ringPosition && nodes[0]?.cluster.ring.replicas(partitionOf(ringPosition, cluster.partitions))
  const [stale, other] = nodes.filter(({ id }) => ids?.includes(id))
  if (stale === undefined || other === undefined) throw new Error('two replicas must be up')
  return { stale, other }
}

function cutOneReplica(cluster: SimCluster, bucket: string) {
  const replicas = replicasOf(cluster, bucket)
  const cutOff = replicas.stale.id
  for (const { id } of cluster.present) if (id !== cutOff) cluster.network.cut(cutOff, id)
  return replicas
}

async function valuesAfterHealing(cluster: SimCluster, node: Node, bucket: string) {
  cluster.network.healAll()
  await cluster.time.advance(healedAfterMs)
  await cluster.untilReady(60_000)
  const { siblings } = await cluster.settle(node.data.get(bucket, 'k', { r: 'all' }))
  return siblings.map(({ value }) => String(value))
}
