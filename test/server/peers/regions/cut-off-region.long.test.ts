import assert from 'node:assert/strict'
import { it } from 'node:test'
import { methods } from '../../../../server/peers/requests.ts'
import { decodeSent } from '../../../simulator/world/sent-messages.ts'
import { loaded } from '../../../storage/open-store.ts'
import { FarCluster } from './far-cluster.ts'

const regions = ['eu', 'us', 'ap']
const nodesPerRegion = 4
const valueBytes = 4000
const rounds = 40
const roundMs = 3000

/** Writes, deletes and conflicts in all regions, with the values that each key must end with. */
class Clients {
  readonly expected = new Map<string, string[]>()
  /** The bytes of values that the other side of the cut has missed. */
  missedBytes = 0
  readonly #cluster: FarCluster

  constructor(cluster: FarCluster) {
    this.#cluster = cluster
  }

  /** Resolves with the context of the write. A blind write adds a sibling. */
  async put(id: string, key: string, w: 'local_quorum' | 'all' = 'local_quorum'): Promise<string> {
    const value = Buffer.from(this.#cluster.sim.random.bytes(valueBytes))
    const { context } = await this.#cluster.write(id, key, { value, w })
    this.expected.set(key, [...(this.expected.get(key) ?? []), value.toHex()])
    return context
  }

  /** One client in each region writes a new key, writes a key that the others write too, and deletes an old one. */
  async round(number: number, contexts: ReadonlyMap<string, string>): Promise<void> {
    const requests = regions.map(async (region, index) => {
      const id = `n${index * nodesPerRegion + (number % 2 === 0 ? 1 : 4)}`
      const [old, context] = [`old-${region}-${number}`, contexts.get(`old-${region}-${number}`)]
      await this.put(id, `${region}-${number}`)
      if (number % 10 === 0) await this.put(id, `contested-${number}`)
      this.missedBytes += valueBytes * (region === 'ap' ? 2 : 1) * (number % 10 === 0 ? 2 : 1)
      if (context === undefined) return
      await this.#cluster.node(id).data.delete('b', old, { context, w: 'local_quorum' })
      this.expected.set(old, [])
    })
    await this.#cluster.sim.settle(Promise.all(requests))
  }

  /** Checks the row of every replica, without a read that could repair it. */
  async assertStored(): Promise<void> {
    for (const [name, values] of this.expected) {
      const replicas = this.#cluster.replicasOf(name)
      assert.equal(replicas.length, 9)
      for (const { store, data, id } of replicas.map((id) => this.#cluster.node(id))) {
        const key = data.checkKey('b', name)
        const versions = await this.#cluster.sim.settle(
          loaded(store, key, () => store.withValues(key, store.read(key)?.versions ?? []))
        )
        const found = versions.flatMap(({ value, tombstone }) =>
          tombstone || !value ? [] : [value.toHex()]
        )
        assert.ok(
          `${found.sort()}` === `${values.sort()}`,
          `${name} on ${id} has ${found.length} values`
        )
      }
    }
  }
}

it('twelve nodes become equal after a cut of minutes, a restart and a replacement', async (t) => {
  const placed = [...regions.flatMap((region) => Array<string>(nodesPerRegion).fill(region)), 'us']
  const cluster = await FarCluster.open({
    regions: placed,
    spares: 1,
    settings: ['repair.intervalMs=60000', 'cluster.heartbeatMs=3000']
  })
  const { time, network } = cluster.sim
  const clients = new Clients(cluster)
  const contexts = new Map<string, string>()
  const old = regions.flatMap((region) =>
    Array.from({ length: 8 }, (_, i) => `old-${region}-${5 * i}`)
  )
  await cluster.sim.settle(
    Promise.all(old.map(async (key) => contexts.set(key, await clients.put('n1', key, 'all'))))
  )

  cluster.cutOff('ap')
  for (let round = 0; round < rounds; round++) {
    if (round === 10) cluster.host('n2').crash()
    if (round === 15) void cluster.host('n2').start()
    if (round === 20) cluster.host('n6').crash()
    if (round === 25) void cluster.host('n13').start()
    if (round === 30) await cluster.commit({ replace: { n6: 'n13' } }, { force: true })
    await clients.round(round, contexts)
    await time.advance(roundMs)
  }

  const crossed = countAcross(cluster, 'ap')
  const healedMs = time.nowMs
  network.healAll()
  await cluster.settled()
  await cluster.until('all hints are delivered', () => cluster.hints === 0)
  await cluster.until('the trees are equal', () => cluster.areTreesEqual)
  const [hints, all] = [crossed.hints / clients.missedBytes, crossed.all / clients.missedBytes]
  t.diagnostic(
    `equal after ${Math.round(time.nowMs - healedMs)} ms; for each byte missed, ${hints.toFixed(2)} crossed as hints and ${all.toFixed(2)} in all`
  )
  await clients.assertStored()
  // A hint for the replaced node goes to the replicas of all regions. Every other row crosses once, not three times.
  // The hints that are in flight when the replacement changes the ring are sent again, which depends on the timing.
  assert.ok(hints < 2.25, `${hints} bytes of hints crossed for each byte that was missed`)
  // The rest is the end of the replacement, and does not grow with the data.
  assert.ok(all < 4.25, `${all} bytes crossed for each byte that was missed`)

  const isCollected = () => old.every((key) => cluster.holdersOf(key).length === 0)
  // Replicas in different regions compare their trees once in 15 intervals. The results take up to 15 more to reach every replica.
  assert.ok(await time.runUntil(isCollected, 30 * 60_000), 'the tombstones are collected')
  t.diagnostic(`collected after ${Math.round((time.nowMs - healedMs) / 1000)} s`)
  await clients.assertStored()
  assert.deepEqual(
    cluster.running.filter(({ replica }) => replica.quarantine.count > 0).map(({ id }) => id),
    []
  )
})

/**
 * Counts the bytes between a region and the others from now on: all, and those of the objects in hints. A hint of another
 * ring epoch counts only among all bytes. The receiver refuses it, and the send window bounds the number of such hints.
 */
function countAcross(cluster: FarCluster, region: string) {
  const crossed = { all: 0, hints: 0 }
  const isInside = (id: string) => cluster.host(id).region === region
  cluster.sim.network.onReceive = (from, to, message, about) => {
    if (isInside(from) === isInside(to)) return
    crossed.all += message.length
    const method = [methods.relay, methods.replicate].find((one) => one === about?.method)
    if (method === undefined || about?.sender !== 'client') return
    const { header, entries, chunk } = decodeSent(method.input, message)
    crossed.hints += chunk.length
    if (header?.epoch !== cluster.host(to).node?.cluster.ring.epoch) return
    for (const { object } of entries) crossed.hints += object.length
  }
  return crossed
}
