import assert from 'node:assert/strict'
import type { PeerRequestKind } from '../../../server/peers/requests.ts'
import { ScriptedCluster } from '../../server/membership/scripted-cluster.ts'
import { versionsInUse } from '../checks/disk-inspection.ts'
import type { DiskImage } from '../world/sim-disk.ts'
import type { SimNode } from '../world/sim-node.ts'
import {
  CommandHistory,
  type CommandRequest,
  createBucket,
  knowsBucket,
  simulatedChange
} from './command-history.ts'
import { unsettledBallots, watchQuarantinedRows } from './replica-checks.ts'

/** An exact sequence of events. Its histories must be linearizable, beside what it asserts. */
export interface Script {
  /** 3 by default. */
  readonly replicas?: number
  /** As many as replicas by default. */
  readonly members?: number
  readonly settings?: readonly string[]
  /** By default every row is read from the disk, so that a silent fault shows at once. */
  readonly cachesRows?: boolean
  /** By default no receipt is evicted and no intent is resolved in the background, because that round would be an event of its own. */
  readonly sweeps?: boolean
  /** Nodes that wait to join. */
  readonly spares?: number
  /** By default the ballots count up by one, as they do while they are ahead of the time. No rule may depend on a clock. */
  readonly hasTimedBallots?: boolean
  /** Five seconds by default, so that a tombstone is collected within one `repair`. */
  readonly receiptWindowMs?: number
  play(stage: Stage): Promise<void>
}

type Method = PeerRequestKind | 'reconcile'
type Filter = (from: string, to: string, kind: Method) => boolean

const letters = 'ABCDEFGH'
const timeoutMs = 3000
/** Without these requests, each node proposes its own commands, and learns of other ballots only from votes. */
const coordination: readonly Method[] = ['propose', 'resign', 'askBallots', 'reconcile']

/**
 * A simulated cluster for scripts, with the consistent keys `k` and `l` in one partition. Its replicas are named A, B, C in
 * their order, and the spare nodes follow. Requests are blocked one by one while pings pass, so the nodes suspect nothing.
 * Anti-entropy is paused outside `repair`.
 */
export class Stage {
  readonly cluster: ScriptedCluster
  readonly k: CommandHistory
  readonly l: CommandHistory
  readonly violations: { readonly invariant: string; readonly detail: string }[] = []
  readonly #ids: readonly string[]
  readonly #script: Script
  readonly #held: (() => void)[] = []
  /** The nodes whose rows may belong into the quarantine. */
  readonly #reverted = new Set<string>()
  #passes: Filter = () => true
  #isHeld: Filter = () => false

  private constructor(cluster: ScriptedCluster, script: Script) {
    const { sim } = cluster
    const history = (name: string) => new CommandHistory(sim, name, Number.POSITIVE_INFINITY)
    this.cluster = cluster
    this.#script = script
    this.k = history('k')
    this.l = history('l')
    for (let i = 0; this.l.partition !== this.k.partition; i++) this.l = history(`l${i}`)
    const replicas = sim.nodeAt(0).cluster.ring.replicas(this.k.partition)
    this.#ids = [...new Set([...replicas, ...sim.nodes.map(({ id }) => id)])]
    sim.onNodeUp = (host) => this.#equip(host)
    for (const host of sim.nodes) this.#equip(host)
  }

  static async open(script: Script): Promise<Stage> {
    const { replicas = 3, members = replicas, spares = 0 } = script
    const settings = [
      `replication.n=${replicas}`,
      'repair.intervalMs=2000',
      // The scrub would find a silent fault at a random time.
      'repair.scrubPeriodMs=0',
      `storage.rowCacheBytes=${script.cachesRows ? 2 ** 20 : 0}`,
      ...(script.settings ?? [])
    ]
    const cluster = await ScriptedCluster.open(
      members,
      spares,
      settings,
      script.receiptWindowMs ?? 5000
    )
    const stage = new Stage(cluster, script)
    createBucket(stage.node('A'))
    await stage.cluster.until('all know the bucket', () => stage.cluster.running.every(knowsBucket))
    await stage.untilSettled()
    stage.only(letters)
    return stage
  }

  readonly id = (name: string): string => this.#ids[letters.indexOf(name)] ?? name
  readonly host = (name: string) => this.cluster.host(this.id(name))
  readonly node = (name: string) => this.cluster.node(this.id(name))
  readonly wait = (ms: number) => this.cluster.sim.time.advance(ms)
  readonly votes = (name: string) => this.node(name).replica.ballots.votes(this.k.partition)
  readonly ballotRow = (name: string) => this.node(name).replica.ballots.rowOf(this.k.partition)
  readonly versionOn = (name: string) => versionsInUse(this.host(name).disk, this.k.key.id)[0]

  /** Lets only these nodes exchange requests, except of the `lost` kinds. A space separates groups. */
  connect(names: string, ...lost: readonly Method[]): void {
    const groups = names.split(' ')
    this.#passes = (from, to, kind) =>
      !lost.includes(kind) && groups.some((group) => group.includes(from) && group.includes(to))
  }

  /** Like `connect`, without forwarding and catch-ups. */
  only(names: string, ...lost: readonly Method[]): void {
    this.connect(names, ...lost, ...coordination)
  }

  /** Delays requests until `release`. */
  hold(isHeld: Filter): void {
    this.#isHeld = isHeld
  }

  release(): void {
    this.#isHeld = () => false
    for (const send of this.#held.splice(0)) send()
  }

  /** Lets these nodes run their catch-ups for longer than a replica waits before it trusts its disk. */
  async catchUp(names: string, ...lost: readonly Method[]): Promise<void> {
    this.connect(names, ...lost)
    await this.wait(8000)
    this.only(names)
  }

  /** Like `catchUp`, with enough rounds of anti-entropy to prove and collect a tombstone. */
  async repair(names: string, ...lost: readonly Method[]): Promise<void> {
    this.connect(names, ...lost)
    for (const { repair } of this.cluster.running) void repair.service.resume()
    await this.wait(20_000)
    for (const { repair } of this.cluster.running) void repair.service.pause()
    this.only(names)
  }

  /** Connects all nodes, and waits until every replica votes and has its promise as its low bound. */
  async untilSettled(): Promise<void> {
    this.connect(letters)
    const { sim } = this.cluster
    await sim.time.runUntil(() => unsettledBallots(sim) === null, 60_000)
    assert.equal(unsettledBallots(sim), null)
  }

  /** Crashes a node and starts it again, with another disk if one is given. The directory does not show that it is a copy. */
  async restart(name: string, disk?: DiskImage): Promise<void> {
    this.host(name).crash()
    if (disk !== undefined) this.host(name).disk.replace(disk)
    await this.cluster.startNodes(this.id(name))
    // The rules for ballots must hold by themselves: in a larger cluster, other members supply the table.
    this.node(name).cluster.standing.trust()
  }

  /** Silently removes a node's row of `k`, or puts earlier contents back. */
  revertRow(name: string, earlier?: Buffer): void {
    this.#reverted.add(this.id(name))
    // A key filter that was built after a collection would hide the row.
    this.node(name).trees.filters.discard(this.k.partition)
    this.host(name).disk.corrupt(this.k.key.id, earlier ? 'old' : 'forget', earlier)
  }

  /** Lets a proposer forget what it has chosen for `k`, as it does when other keys need the room. */
  forget(name: string): void {
    const { proposer } = this.node(name).requests.commands
    const term = proposer.activeIn(this.k.partition)
    if (term !== null) proposer.chosen.note(term, this.k.key, null)
  }

  /** Flips a bit in a node's row of `k`, and lets the node find it. */
  async damage(name: string): Promise<void> {
    this.host(name).disk.corrupt(this.k.key.id, 'flip')
    await this.cluster.sim.settle(this.node(name).keeper.verify(this.k.partition))
  }

  /** Runs a command that may fail, and resolves with whether it was applied. */
  async attempt(name: string, kind: CommandRequest['kind'], key = this.k): Promise<unknown> {
    const answer = key.run(this.node(name), { kind, timeoutMs, ttlMs: 30_000 })
    const error = await this.cluster.sim.settle(answer)
    // The last replica gets its copy, and a failed round ends.
    await this.wait(300)
    return error === null || error.details['applied']
  }

  /** Runs a command that must succeed. */
  async run(name: string, kind: CommandRequest['kind'], key = this.k): Promise<void> {
    assert.equal(await this.attempt(name, kind, key), true, `${kind} on ${name} succeeds`)
  }

  /** Leaves a version of `k` only on its proposer, the first of these nodes. If it is named alone, it reads from all. */
  async strand(names: string, kind: CommandRequest['kind']): Promise<void> {
    this.only(names.length === 1 ? letters : names, 'accept')
    assert.equal(await this.attempt(names.charAt(0), kind), 'unknown')
  }

  #equip({ id, node }: SimNode): void {
    if (node === null) return
    const nameOf = (one: string) => letters.charAt(this.#ids.indexOf(one))
    const { peers } = node
    const request = peers.request.bind(peers)
    peers.request = (to, channel, body, waitMs, done, options) => {
      const send = () => request(to, channel, body, waitMs, done, options)
      const route = [nameOf(id), nameOf(to), body.kind] as const
      if (this.#isHeld(...route)) this.#held.push(send)
      else if (this.#passes(...route)) send()
      else done({ kind: 'noResponse', reason: 'unreachable' })
    }
    const openSession = peers.openSession.bind(peers)
    peers.openSession = (to) => {
      const passes = () => this.#passes(nameOf(id), nameOf(to), 'reconcile')
      const stream = passes() ? openSession(to) : null
      if (stream === null) return null
      const send = stream.messages.send.bind(stream.messages)
      // A session that is running breaks at its next request.
      stream.messages.send = async (...message) => (passes() ? send(...message) : stream.cancel())
      return stream
    }
    node.requests.commands.register([simulatedChange])
    if (!this.#script.sweeps) node.requests.commands.evictOldReceipts = async () => {}
    if (!this.#script.hasTimedBallots) node.eras.leastBallot = () => node.eras.current
    void node.repair.service.pause()
    watchQuarantinedRows(node, [this.k, this.l], (detail) => {
      if (!this.#reverted.has(id)) this.violations.push({ invariant: 'quarantine', detail })
    })
  }
}
