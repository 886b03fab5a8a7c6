import { AnnealError } from '../../../core/errors.ts'
import type { Node } from '../../../server/node/node.ts'
import { listPage } from '../../support/list-page.ts'
import type { SimCluster } from '../world/sim-cluster.ts'
import type { SimNode } from '../world/sim-node.ts'

type Silence = (cluster: SimCluster, silent: SimNode, other: SimNode) => void

/** The ways in which a node falls silent without closing its connections. */
export const silences = {
  'is frozen': (_, silent) => silent.pause(),
  'has a stalled disk': (_, silent) => {
    silent.disk.stallMs = 20_000
  },
  'has a slow link': ({ network }, silent, other) =>
    network.setLatency(silent.id, other.id, { minMs: 2800, maxMs: 3000 }),
  'cannot send': ({ network }, silent, other) => network.cutOneWay(silent.id, other.id),
  'cannot receive': ({ network }, silent, other) => network.cutOneWay(other.id, silent.id)
} satisfies Record<string, Silence>

const bucket = 'silent'
const keysAtOnce = 12
const spacingMs = 200

/**
 * Silences one node and uses `count` new keys through the others. Then ends the silence, and checks that no deleted key
 * returns. Resolves with the failures.
 */
export async function failuresWhileSilent(
  cluster: SimCluster,
  silent: SimNode,
  silence: Silence,
  count: number
): Promise<string[]> {
  const hosts = cluster.present.filter((host) => host !== silent)
  const nodes = hosts.flatMap(({ node }) =>
    node?.lifecycle.isReady && node.lifecycle.servesData ? [node] : []
  )
  const failures: string[] = []
  const useKeys = async (use: (node: Node, name: string, sloppy: boolean) => Promise<void>) => {
    const uses: Promise<unknown>[] = []
    for (let i = 0; i < count; i++) {
      const node = nodes[i % nodes.length]
      if (node === undefined) break
      const fail = (thrown: unknown) =>
        failures.push(`${node.id}: ${AnnealError.from(thrown).message}`)
      uses.push(use(node, `key ${i}.`, i % 3 === 0).catch(fail))
      if (i >= keysAtOnce) await cluster.time.advance(spacingMs)
    }
    await cluster.settle(Promise.all(uses))
  }
  for (const host of hosts) silence(cluster, silent, host)
  await useKeys(writeAndDelete)
  silent.resume()
  silent.disk.stallMs = 0
  cluster.network.healAll()
  for (const { id } of hosts) cluster.network.setLatency(silent.id, id, { minMs: 0.2, maxMs: 2 })
  await cluster.time.advance(5000)
  if (failures.length === 0) await useKeys((node, name) => expectValues(node, name, false, 0))
  return failures
}

async function writeAndDelete(node: Node, name: string, sloppy: boolean): Promise<void> {
  const put = { contentType: 'text/plain', meta: [], value: Buffer.from(name), sloppy }
  const { context } = await node.data.put(bucket, name, put)
  await expectValues(node, name, sloppy, 1)
  await node.data.put(bucket, name, { ...put, context, conditions: {} })
  await expectValues(node, name, sloppy, 1)
  const { keys, last } = await listPage(node, bucket, { prefix: name, limit: 10, sloppy })
  if (last === null && !keys.includes(name)) throw new Error(`a listing lacks ${name}`)
  await node.data.delete(bucket, name, { sloppy })
  await expectValues(node, name, sloppy, 0)
}

async function expectValues(node: Node, name: string, sloppy: boolean, count: number) {
  const { siblings } = await node.data.get(bucket, name, { sloppy })
  if (siblings.length !== count)
    throw new Error(`${name} has ${siblings.length} values, not ${count}`)
}
