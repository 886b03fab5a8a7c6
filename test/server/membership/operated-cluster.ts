import assert from 'node:assert/strict'
import { inspectKey } from '../../../server/admin/key-inspection.ts'
import type { StageRequest } from '../../../server/membership/membership-admin.ts'
import type { Node } from '../../../server/node/node.ts'
import { SimCluster, type SimClusterOptions } from '../../simulator/world/sim-cluster.ts'
import type { SimNode } from '../../simulator/world/sim-node.ts'

interface Options extends Partial<SimClusterOptions> {
  readonly initialMembers?: number
  readonly keys?: number
  /** Further settings of single nodes, by id. */
  readonly settingsOf?: Readonly<Record<string, readonly string[]>>
}

const limitMs = 300_000
const usualSettings = ['tombstones.graceMs=0', 'repair.intervalMs=10000']

/** A simulated cluster with data, spare nodes that are not started yet, and an operator. */
export class OperatedCluster {
  readonly sim: SimCluster
  /** The warnings and errors of all nodes. */
  readonly log: string[] = []
  readonly keys: string[] = []

  protected constructor({ initialMembers = 3, settings = [], ...options }: Options) {
    const note = (_fields: object, message: string) => void this.log.push(message)
    const isGiven = (usual: string) =>
      settings.some((one) => one.split('=')[0] === usual.split('=')[0])
    this.sim = new SimCluster({
      seed: 1,
      nodes: initialMembers + 3,
      expectedNodes: initialMembers,
      settings: [...usualSettings.filter((usual) => !isGiven(usual)), ...settings],
      log: { debug() {}, info() {}, warn: note, error: note },
      ...options
    })
  }

  static async start(options: Options = {}): Promise<OperatedCluster> {
    const { initialMembers = 3, keys = 60, settingsOf = {} } = options
    const cluster = new OperatedCluster(options)
    for (const [id, settings] of Object.entries(settingsOf))
      cluster.host(id).changeSettings(settings)
    await cluster.startNodes(...cluster.sim.nodes.slice(0, initialMembers).map(({ id }) => id))
    for (let i = 0; i < keys; i++) await cluster.put('n1', 'all')
    return cluster
  }

  host(id: string): SimNode {
    const host = this.sim.nodes.find((one) => one.id === id)
    assert.ok(host, `there is a node ${id}`)
    return host
  }

  node(id: string): Node {
    const { node } = this.host(id)
    assert.ok(node, `${id} is running`)
    return node
  }

  get running(): Node[] {
    return this.sim.nodes.flatMap(({ node }) => node ?? [])
  }

  async startNodes(...ids: readonly string[]): Promise<void> {
    for (const id of ids) void this.host(id).start()
    const isLinked = (id: string) =>
      this.running.every(
        (other) => other.id === id || (other.peers.isUp(id) && this.node(id).peers.isUp(other.id))
      )
    // A node that has lost data is not ready while a majority of the others is missing.
    const hasStarted = (node: Node | null) =>
      node !== null &&
      (node.lifecycle.isReady ||
        (node.cluster.id !== null &&
          !node.cluster.standing.isWhole &&
          node.lifecycle.uptimeMs > 2000))
    await this.until(`${ids} are ready`, () =>
      ids.every((id) => hasStarted(this.host(id).node) && isLinked(id))
    )
  }

  /** Crashes nodes, and waits until the others have noticed. */
  async kill(...ids: readonly string[]): Promise<void> {
    for (const id of ids) this.host(id).crash()
    const isNoticed = () => this.running.every(({ peers }) => !ids.some((id) => peers.isUp(id)))
    await this.until(`${ids} are seen as down`, isNoticed)
  }

  async until(what: string, condition: () => boolean): Promise<void> {
    assert.ok(await this.sim.time.runUntil(condition, limitMs), `timed out until ${what}`)
  }

  /** Writes a new key whose value is its name. */
  async put(id: string, w: 'quorum' | 'all' = 'quorum'): Promise<void> {
    const key = `key-${this.keys.length}`
    const request = { value: Buffer.from(key), contentType: 'text/plain', meta: [], w }
    await this.sim.settle(this.node(id).data.put('b', key, request))
    this.keys.push(key)
  }

  status(id = 'n1') {
    return this.sim.settle(this.node(id).membership.status())
  }

  /** Each member with its state. */
  async members(): Promise<string[]> {
    const { members } = await this.status()
    return members.map(({ id, state, waiting }) => `${id} ${waiting ? 'waiting' : state}`)
  }

  async outcomes(id = 'n1'): Promise<string[]> {
    return (await this.status(id)).history.map(({ outcome }) => outcome)
  }

  async plan(request: StageRequest, id = 'n1') {
    await this.sim.settle(this.node(id).membership.stage(request))
    return this.sim.settle(this.node(id).membership.plan())
  }

  /** Stages and commits a change, and resolves with its plan. */
  async commit(request: StageRequest, { id = 'n1', force = false } = {}) {
    const plan = await this.plan(request, id)
    await this.sim.settle(this.node(id).membership.commit({ digest: plan.digest, force }))
    return plan
  }

  /** Waits until all running nodes know of a settled layout. */
  settled(): Promise<void> {
    const isSettled = () =>
      this.running.every(({ cluster }) => cluster.ring.phase === 'settled') &&
      new Set(this.running.map(({ cluster }) => cluster.digest)).size === 1
    return this.until('the change has settled', isSettled)
  }

  rowsOn(id: string): number {
    const { trees } = this.node(id)
    return Array.from({ length: trees.partitions }, (_, i) => trees.keysIn(i)).reduce(
      (a, b) => a + b
    )
  }

  /** Asserts that every replica has every key, and that no other node has a copy. */
  async assertComplete(copies = 3): Promise<void> {
    const node = this.node(this.running[0]?.id ?? 'n1')
    const count = () => this.running.reduce((sum, { id }) => sum + this.rowsOn(id), 0)
    await this.until('all copies exist', () => count() === copies * this.keys.length)
    for (const key of this.keys) {
      const { replicas } = await this.sim.settle(
        inspectKey(node, node.data.checkKey('b', key), 'all')
      )
      assert.deepEqual(
        replicas.map(({ state }) => state),
        Array(copies).fill('ok'),
        key
      )
    }
  }
}
