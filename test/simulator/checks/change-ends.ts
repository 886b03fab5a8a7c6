import { includesMember } from '../../../ring/layout.ts'
import { targetOf } from '../../../ring/ring.ts'
import type { Node } from '../../../server/node/node.ts'
import type { SeededRandom } from '../world/seeded-random.ts'
import type { SimCluster } from '../world/sim-cluster.ts'
import type { SimNode } from '../world/sim-node.ts'
import { describeChange, unsettled } from './membership-check.ts'

const limitMs = 120_000
const noticedAfterMs = 2500
const hotKeys = 2
const writeEveryMs = 50
const mebi = 1024 * 1024
/** Both are below the limit for values. Only the first leaves room for the rows of a membership change. */
const freeBytes = { withReserve: 200 * mebi, withoutReserve: 100 * mebi }
/** A session's round trip outlasts a version of the hot key, and a write to the new node outlasts a session's pass. */
const latency = { usual: { minMs: 50, maxMs: 90 }, slow: { minMs: 500, maxMs: 600 } }

/**
 * Lets one more node join a healed cluster, either while a client keeps overwriting keys or while the disks of all
 * members stay full. Returns a violation unless the change settles. It leaves the cluster in any state, so it comes last.
 */
export async function changeThatNeverEnds(
  cluster: SimCluster,
  obstacle?: 'full disks' | 'hot keys'
) {
  const random = cluster.random.fork('last change')
  const operator = cluster.present[0]?.node
  if (!operator) return null
  const isMember = ({ id }: SimNode) => includesMember(targetOf(operator.cluster.ring), id)
  const members = cluster.present.filter(isMember)
  const joiner = cluster.present.find((host) => !isMember(host) && host.node?.lifecycle.isReady)
  if (joiner === undefined || unsettled(cluster) !== null) return null
  const isFull = obstacle === undefined ? random.chance(0.5) : obstacle === 'full disks'
  const stop = isFull
    ? await fillDisks(cluster, members, random)
    : overwriteHotKeys(cluster, random.pick(members), joiner)
  const hasBegun = await cluster.settle(join(operator, joiner.id)).catch(() => false)
  const hasEnded = !hasBegun || (await cluster.time.runUntil(() => !unsettled(cluster), limitMs))
  stop()
  if (hasEnded) return null
  return {
    invariant: isFull ? 'full disks' : 'hot keys',
    detail: `${joiner.id} has not joined after ${limitMs} ms: ${unsettled(cluster)}: ${await describeChange(cluster)}`
  }
}

/** Commits the join, unless the plan shows a danger. */
async function join({ membership }: Node, id: string): Promise<boolean> {
  await membership.discard()
  await membership.stage({ join: [id] })
  const { digest, warnings } = await membership.plan()
  // A life has few partitions, which keeps it cheap.
  const isSafe = warnings.every((warning) => warning.includes('partitions are too few'))
  if (isSafe) await membership.commit({ digest, force: true })
  return isSafe
}

/** Each member is alone in having room for a while, so that it holds writes that the others have refused. */
async function fillDisks(cluster: SimCluster, members: readonly SimNode[], random: SeededRandom) {
  for (const host of [...members.slice(0, 3), null]) {
    for (const { disk } of members) disk.freeBytes = freeBytes.withReserve
    host?.disk.empty()
    await cluster.time.advance(noticedAfterMs)
    if (host === null) break
    const keys = Array.from({ length: 8 }, (_, i) => `only on ${host.id} ${i}`)
    await cluster.settle(Promise.all(keys.map((key) => put(host, key))))
  }
  const unlucky = random.pick(members)
  const replicas = unlucky.node?.cluster.ring.replicas(0) ?? []
  const nearby = members.filter(
    ({ id, region }) => region === unlucky.region && replicas.includes(id)
  )
  if (nearby.length >= 3) unlucky.disk.freeBytes = freeBytes.withoutReserve
  return () => {}
}

/** Returns a function that stops the client. */
function overwriteHotKeys(cluster: SimCluster, writer: SimNode, joiner: SimNode) {
  for (const { id } of cluster.present) {
    if (id !== joiner.id)
      cluster.network.setLatency(id, joiner.id, latency[id === writer.id ? 'slow' : 'usual'])
  }
  let isStopped = false
  const overwrite = async (key: string) => {
    let context: string | undefined
    while (!isStopped) {
      context = await put(writer, key, context)
      await new Promise<void>((resolve) => cluster.time.schedule(resolve, writeEveryMs))
    }
  }
  for (let i = 0; i < hotKeys; i++) void overwrite(`hot ${i}`)
  return () => {
    isStopped = true
  }
}

/** Resolves with the context for the next write. A write may fail. */
async function put({ node }: SimNode, key: string, context?: string): Promise<string | undefined> {
  const value = { value: Buffer.from(key), contentType: 'text/plain', meta: [] }
  const request = { ...value, w: 1, sloppy: false, ...(context !== undefined && { context }) }
  const reply = await node?.data.put('last', key, request).catch(() => undefined)
  return reply?.context ?? context
}
