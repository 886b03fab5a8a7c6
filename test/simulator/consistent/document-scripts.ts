import assert from 'node:assert/strict'
import { partitionOf } from '../../../ring/ring-position.ts'
import type { PatchRequest } from '../../../server/data/data-request.ts'
import { parseOperations } from '../../../storage/documents/patch.ts'
import { keysWithPrefix } from '../../../storage/rows/key-index.ts'
import { versionsInUse } from '../checks/disk-inspection.ts'
import type { Script, Stage } from './stage.ts'

/** One document of counters on a stage. */
class Cart {
  readonly #stage: Stage

  private constructor(stage: Stage) {
    this.#stage = stage
  }

  static async open(stage: Stage, ttlSeconds: number | null = null): Promise<Cart> {
    stage.node('A').cluster.setBucket('carts', { type: 'crdt', ttlSeconds, r: null, w: null })
    const isKnown = (name: string) => stage.node(name).cluster.generationOf('carts').type === 'crdt'
    await stage.cluster.until('all know the bucket', () => [...'ABC'].every(isKnown))
    return new Cart(stage)
  }

  get key() {
    return this.#stage.node('A').data.checkKey('carts', 'k')
  }

  get isCollected(): boolean {
    return [...'ABC'].every(
      (name) => versionsInUse(this.#stage.host(name).disk, this.key.id).length === 0
    )
  }

  /** Increments a counter through the first of these nodes, which are cut off from the rest. */
  add(names: string, item: string, terms: Partial<PatchRequest> = {}) {
    const operations = parseOperations([{ op: 'increment', path: `/${item}` }])
    const request = { operations, w: names.length, ...terms }
    return this.#stage.cluster.sim.settle(this.#among(names).patch('carts', 'k', request))
  }

  delete(names: string, context?: string) {
    return this.#stage.cluster.sim.settle(
      this.#among(names).delete('carts', 'k', { w: names.length, context })
    )
  }

  /** Increments `n` with a new incarnation each time, until the writers before have been retired. */
  async age(): Promise<void> {
    for (let i = 0; i < 6; i++) {
      this.#stage.node('A').store.dotGenerator.renew()
      await this.add('ABC', 'n')
      await this.#stage.repair('ABC')
    }
  }

  /** Lets the replicas repair each other, and checks the document on each. */
  async endsAs(expected: object | null): Promise<void> {
    const stage = this.#stage
    await stage.repair('ABC')
    for (const name of 'ABC') {
      const read = stage.node(name).data.get('carts', 'k', { r: 1 })
      const value = (await stage.cluster.sim.settle(read)).siblings[0]?.value
      assert.deepEqual(value ? JSON.parse(Buffer.from(value).toString()) : null, expected)
    }
    const range = keysWithPrefix(this.key.bucket)
    const listing = { range, limit: 10, withDead: false, r: 2, sloppy: false, timeoutMs: 3000 }
    const page = await stage.cluster.sim.settle(stage.node('A').requests.listings.page(listing))
    assert.equal(page.entries.length, expected === null ? 0 : 1, 'a listing agrees with the reads')
    if (expected !== null) return
    await stage.repair('ABC')
    assert.ok(this.isCollected, 'the document is collected')
  }

  #among(names: string) {
    this.#stage.only(names)
    return this.#stage.node(names.charAt(0)).data
  }
}

/** Creates the counter `n`, copies the disk of C, runs `goOn`, and starts C from the copy while it is cut off. */
async function withOldDisk(stage: Stage, cart: Cart, goOn: () => Promise<unknown>): Promise<void> {
  await cart.add('ABC', 'n')
  await stage.repair('ABC')
  const old = stage.host('C').disk.copy()
  await goOn()
  const { network } = stage.cluster.sim
  for (const name of 'AB') network.cut(stage.id(name), stage.id('C'))
  stage.host('C').crash()
  stage.host('C').disk.replace(old)
  void stage.host('C').start()
  await stage.wait(30_000)
}

/** Exact schedules for the documents of a `crdt` bucket. */
export const documentScripts = {
  'a document that loses its TTL keeps a concurrent patch': {
    async play(stage) {
      const cart = await Cart.open(stage, 6)
      await cart.add('ABC', 'tea')
      await cart.add('AB', 'milk', { ttlSeconds: 0 })
      await cart.add('C', 'bread')
      await stage.wait(10_000)
      await cart.add('C', 'tea')
      await stage.wait(10_000)
      await cart.endsAs({ tea: 2, milk: 1, bread: 1 })
    }
  },
  'replicas that have missed an extension destroy nothing': {
    async play(stage) {
      const cart = await Cart.open(stage)
      await cart.add('ABC', 'tea', { ttlSeconds: 30 })
      await stage.repair('ABC')
      const [first, second, last] = stage
        .node('A')
        .cluster.ring.replicas(partitionOf(cart.key.ringPosition, stage.cluster.sim.partitions))
        .map((id) => [...'ABC'].find((name) => stage.id(name) === id))
      await cart.add(`${last}`, 'milk', { ttlSeconds: 1000 })
      await stage.repair(`${first}${second}`)
      await cart.add(`${first}${second}`, 'tea')
      await cart.endsAs({ tea: 2, milk: 1 })
    }
  },
  'a shorter TTL ends a concurrent patch too': {
    async play(stage) {
      const cart = await Cart.open(stage)
      await cart.add('ABC', 'tea')
      await cart.add('C', 'milk', { ttlSeconds: 6 })
      await cart.add('AB', 'bread')
      await cart.endsAs(null)
    }
  },
  'a patch after an expiry that it has missed begins an empty document': {
    async play(stage) {
      const cart = await Cart.open(stage)
      await cart.add('ABC', 'tea')
      await cart.add('ABC', 'bread')
      await cart.add('C', 'milk', { ttlSeconds: 6 })
      await stage.wait(10_000)
      await cart.add('AB', 'tea')
      await cart.endsAs({ tea: 1 })
    }
  },
  'a patch on an old disk does not bring a collected document back': {
    async play(stage) {
      const cart = await Cart.open(stage)
      await withOldDisk(stage, cart, async () => {
        await cart.delete('ABC')
        await cart.endsAs(null)
      })
      await cart.add('C', 'milk')
      stage.cluster.sim.network.healAll()
      await cart.endsAs({ milk: 1 })

      const { sim } = stage.cluster
      const { quarantine } = stage.node('C')
      const [entry] = await sim.settle(quarantine.list(1))
      assert.ok(entry, 'the old state is in the quarantine')
      await assert.rejects(sim.settle(quarantine.restore(entry.id)), {
        code: 'precondition_failed'
      })
      await cart.delete('ABC')
      await sim.settle(quarantine.restore(entry.id))
      await cart.endsAs({ n: 1 })
    }
  },
  'a delete on an old disk removes what it saw of a retired writer': {
    async play(stage) {
      const cart = await Cart.open(stage)
      await withOldDisk(stage, cart, () => cart.age())
      await cart.delete('C')
      stage.cluster.sim.network.healAll()
      await cart.endsAs({ n: 6 })
    }
  },
  'a row that vanishes or reverts on the coordinator costs no increment': {
    async play(stage) {
      const cart = await Cart.open(stage)
      for (const how of ['old', 'forget'] as const) {
        for (const names of ['A', 'AB', 'ABC']) {
          await cart.add('ABC', 'n')
          await cart.add('AC', 'n')
          assert.ok(stage.host('A').disk.corrupt(cart.key.id, how))
          await cart.add(names, 'n')
        }
        await stage.repair('ABC')
      }
      await cart.endsAs({ n: 18 })
    }
  }
} satisfies Record<string, Script>
