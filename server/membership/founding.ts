import { assert } from '../../core/assert.ts'
import { AnnealError, notReady } from '../../core/errors.ts'
import { idsOf, mapById } from '../../core/lists.ts'
import type { TimerHandle } from '../../core/ports.ts'
import { pause } from '../../core/waiting.ts'
import { adviceIfDown } from '../../core/wording.ts'
import { hostCountOf, type Member } from '../../ring/member.ts'
import { announce, propose } from '../../ring/membership/transitions.ts'
import { objectsRange } from '../../storage/rows/keys.ts'
import { expectedHostsOf, hasLoopbackPeer, hasOnlyOwnSeeds } from '../config/processes.ts'
import { type MembershipParts, missingSiblings } from './membership-parts.ts'

type FoundingParts = Pick<
  MembershipParts,
  | 'selfId'
  | 'config'
  | 'clock'
  | 'random'
  | 'log'
  | 'cluster'
  | 'peers'
  | 'store'
  | 'disk'
  | 'timers'
>

/** What has started an init: `anneal init`, or the settings of a node. */
type Origin = 'operator' | 'automatic'

const clusterIdBytes = 16
const agreeTimeoutMs = 3000
const foundTimeoutMs = 10_000
const retryMs = 100
/** How long `init` gives nodes that have just started to meet. */
const patienceMs = 3000
const lostMetadata =
  'has data but has lost its cluster metadata: bring back the other members, or run `anneal init` if there are none'
const unjoinedClone =
  'is a clone, and waits for the cluster of its twin: check that its seeds lead to that cluster'
const setAsideDatabase =
  'has set its damaged database aside, and waits for its cluster: bring back the other members, or stop it and run `anneal salvage` if they have lost their data too'

/**
 * Founds a cluster from the empty nodes that have met. The node with the lowest id asks all others to agree, draws the
 * cluster id and commits layout 0. See docs/internals/membership.md#bootstrapping.
 */
export class Founding {
  readonly #parts: FoundingParts
  /** The nodes that this one has allowed to found a cluster. Each may have done so, and must take part in any other attempt. */
  readonly #agreedWith = new Set<string>()
  #isFounding = false
  /**
   * Whether the directory has rows, which means that this node has lost its metadata. Only an operator may give those rows
   * a new cluster. Null until `start` has looked.
   */
  #hasRows: boolean | null = null
  /** The rows are in a damaged database that the node has set aside. */
  #isSetAside = false
  /** Why the automatic founding has not happened yet, for `waitingReason`. */
  #lastRefusal: string | null = null
  #timer: TimerHandle | null = null
  #isStopped = false

  constructor(parts: FoundingParts) {
    this.#parts = parts
  }

  /**
   * Keeps a node that has set its database aside from founding a cluster by itself, which would answer "not found" for
   * every key. Call it before `start`.
   */
  noteSetAside(): void {
    this.#isSetAside = true
  }

  /** Begins the automatic founding, if the settings ask for one. A node that runs alone has its cluster when this resolves. */
  async start(): Promise<void> {
    const { cluster, store } = this.#parts
    if (cluster.id !== null) return
    this.#hasRows = this.#isSetAside || (await store.scan(objectsRange, 1)).rows.length > 0
    if (!this.#hasRows) await this.#foundOnceComplete(null)
  }

  /**
   * Gives the cluster of a wiped node time to dial it. Otherwise: a node without seeds founds a cluster, which grows. The
   * node loses its disk, founds a second cluster, and answers "not found" for every key.
   */
  async #listenForCluster(): Promise<void> {
    const { cluster, config, clock, timers, log } = this.#parts
    const { foundingDelayMs } = config.cluster
    const untilMs = clock.monotonic() + foundingDelayMs
    this.#lastRefusal = `it bootstraps a new one unless an existing cluster connects to it within ${foundingDelayMs / 1000} seconds`
    log.info({}, `this node belongs to no cluster: ${this.#lastRefusal}`)
    while (cluster.id === null && !this.#isStopped && clock.monotonic() < untilMs) {
      await pause(timers, retryMs)
    }
  }

  /** Whether this member would found a second cluster if it lost its disk while no other host could dial it. */
  get lacksSeeds(): boolean {
    const { config, cluster } = this.#parts
    const siblings = cluster.others.filter(({ host }) => host === cluster.self?.host)
    const seeds = config.seeds.filter((seed) => !siblings.some(({ peer }) => peer === seed))
    const hasOtherHosts = cluster.others.length > siblings.length
    return hasOtherHosts && this.#expectedHosts === 1 && hasOnlyOwnSeeds(seeds, [config.node])
  }

  stop(): void {
    this.#isStopped = true
    this.#parts.timers.clear(this.#timer)
  }

  /** Founds the cluster for an operator, and resolves once it is durable on one node. Errors: `cluster_exists`, `not_ready`, `disk_full`. */
  async init(): Promise<{ members: string[] }> {
    const { clock, timers } = this.#parts
    const deadlineMs = clock.monotonic() + patienceMs
    for (;;) {
      try {
        return { members: await this.#attempt('operator') }
      } catch (thrown) {
        const isEarly = AnnealError.from(thrown).code === 'not_ready'
        if (!isEarly || this.#isStopped || clock.monotonic() >= deadlineMs) throw thrown
      }
      await pause(timers, retryMs)
    }
  }

  /** Answers a peer that wants to found a cluster of these nodes, or wants this node to found it. */
  async answer(
    { nodes, byOperator }: { readonly nodes: readonly string[]; readonly byOperator: boolean },
    sender: string
  ): Promise<void> {
    const { selfId } = this.#parts
    const origin = byOperator ? 'operator' : 'automatic'
    const met = this.#checkedNodes(origin)
    if (describe(met).join() !== nodes.join()) {
      throw notYet(
        `node ${selfId} sees other nodes than ${sender} does: ${describe(met).join(', ')}`
      )
    }
    if (met[0]?.id === selfId) await this.#found(met, origin)
    else {
      this.#agreedWith.add(sender)
      await this.#parts.cluster.standing.noteFounding(sender)
    }
  }

  /** Whether this process has taken part in founding the cluster. Read it at the moment when the node enters the cluster. */
  get hasTakenPart(): boolean {
    const { selfId, cluster } = this.#parts
    const proposers = [...this.#agreedWith, ...(this.#isFounding ? [selfId] : [])]
    const newest = cluster.newestLayout
    return this.#hasRows === false && proposers.some((id) => newest?.id === `${id}/${cluster.id}`)
  }

  /** Says why this empty node serves nothing, and what to do. */
  get waitingReason(): string {
    if (this.#hasRows) return `this node ${this.#lostCluster}`
    const expected = this.#expectedHosts
    const obstacle = this.#obstacle
    const orJoin = 'or add a member of an existing cluster to its seeds'
    if (expected === null) {
      const init = `run \`anneal init\` to bootstrap one, ${orJoin}`
      const advice = obstacle === null ? init : `${obstacle}; then ${init}`
      return `this node belongs to no cluster: ${advice}. If it has had data, mount its volume and restart it instead`
    }
    const met = this.#metHosts
    const refusal = met >= expected ? this.#lastRefusal : null
    const advice =
      obstacle ?? refusal ?? `start the others and check that this node can reach them, ${orJoin}`
    return `this node belongs to no cluster, and ${met} of ${expected} expected nodes are connected: ${advice}`
  }

  /** Says why a node that has rows belongs to no cluster, and what to do. */
  get #lostCluster(): string {
    if (this.#parts.cluster.clonedFrom !== null) return unjoinedClone
    return this.#isSetAside ? setAsideDatabase : lostMetadata
  }

  /** The number of hosts that found the cluster by themselves once they have met. Null if the node waits for an operator. */
  get #expectedHosts(): number | null {
    const { config } = this.#parts
    return expectedHostsOf(config, [config.node]) || null
  }

  /**
   * Tries to found the cluster if the expected hosts have met, and repeats that until this node belongs to one. A reload
   * may change their number, and the node then acts as if it had started with the new one.
   */
  async #foundOnceComplete(expectedBefore: number | null): Promise<void> {
    const { cluster, timers } = this.#parts
    if (this.#expectedHosts === 1 && expectedBefore !== 1) await this.#listenForCluster()
    if (cluster.id !== null || this.#isStopped) return
    const expected = this.#expectedHosts
    const isComplete = expected !== null && this.#metHosts >= expected && this.#obstacle === null
    if (isComplete) {
      await this.#attempt('automatic').catch((thrown: unknown) => {
        this.#lastRefusal = AnnealError.from(thrown).message
      })
    }
    if (cluster.id !== null || this.#isStopped) return
    this.#timer = timers.set(() => void this.#foundOnceComplete(expected), retryMs)
  }

  /** Founds the cluster, or asks the node with the lowest id to do so. Resolves with the ids of the initial members. */
  async #attempt(origin: Origin): Promise<string[]> {
    const met = this.#checkedNodes(origin)
    const ids = idsOf(met)
    const [lowest] = ids
    assert(lowest !== undefined, 'a node counts itself among the nodes that have met')
    if (lowest === this.#parts.selfId) await this.#found(met, origin)
    else await this.#ask(lowest, met, origin, foundTimeoutMs)
    return ids
  }

  async #found(met: readonly Member[], origin: Origin): Promise<void> {
    await this.#parts.disk.unlessFull(this.#agreeAndCommit(met, origin))
  }

  /** Gets the agreement of all other nodes, and commits layout 0. The first of `met` is this node. */
  async #agreeAndCommit(met: readonly Member[], origin: Origin): Promise<void> {
    const { selfId, cluster, peers, clock, random, log } = this.#parts
    this.#isFounding = true
    try {
      await Promise.all(met.slice(1).map(({ id }) => this.#ask(id, met, origin, agreeTimeoutMs)))
      this.#checkEmpty()
      const id = random.bytes(clusterIdBytes).toHex()
      const metadata = {
        ...cluster.metadata,
        id,
        members: mapById(met)
      }
      const steps = met.map(({ id: node }) => ({ action: 'join', node }) as const)
      const proposal = propose(metadata, cluster.ring, steps, () => true)
      const announcement = { id: `${selfId}/${id}`, nowMs: Math.max(0, Math.floor(clock.now())) }
      const levels = met.slice(1).map((one) => peers.ifUp(one.id)?.small.peer?.featureLevelMax ?? 1)
      const level = Math.min(peers.featureLevelMaxOf(selfId), ...levels)
      await cluster.found(announce(metadata, cluster.ring, proposal, announcement), level)
      // Gossip may have brought another cluster first. The check then throws `cluster_exists`.
      if (cluster.id !== id) this.#checkEmpty()
      log.info({ cluster: id, members: cluster.ring.memberIds }, 'bootstrapped the cluster')
    } finally {
      this.#isFounding = false
    }
  }

  async #ask(id: string, met: readonly Member[], origin: Origin, timeoutMs: number): Promise<void> {
    const request = {
      kind: 'init',
      nodes: describe(met),
      byOperator: origin === 'operator'
    } as const
    const outcome = await this.#parts.peers.ask(id, 'small', request, timeoutMs)
    if (outcome.kind === 'acknowledged') return
    if (outcome.kind !== 'failure' || outcome.code === 'epoch') {
      throw notYet(`node ${id} did not answer`)
    }
    throw new AnnealError(outcome.code, outcome.message)
  }

  /** Returns the nodes that have met. Errors: `cluster_exists` or `not_ready` if this node cannot take part in a founding now. */
  #checkedNodes(origin: Origin): readonly Member[] {
    const { selfId, config } = this.#parts
    this.#checkEmpty()
    if (origin === 'automatic' && this.#hasRows !== false) {
      throw notYet(`node ${selfId} ${this.#hasRows ? this.#lostCluster : 'is still starting'}`)
    }
    // Otherwise one node that still has `cluster.expectedNodes` would bootstrap with members whose volumes are not mounted.
    if (origin === 'automatic' && this.#expectedHosts === null && !hasLoopbackPeer(config.node)) {
      throw notYet(`node ${selfId} has no cluster.expectedNodes, and waits for \`anneal init\``)
    }
    if (this.#isFounding) throw notYet(`node ${selfId} is already bootstrapping one`)
    const obstacle = this.#obstacle
    if (obstacle !== null) throw notYet(obstacle)
    return this.#met
  }

  /** Errors: `cluster_exists` if this node belongs to a cluster. */
  #checkEmpty(): void {
    const { selfId, cluster } = this.#parts
    if (cluster.id === null) return
    const problem = `node ${selfId} already belongs to the cluster ${cluster.id}: add nodes with \`anneal node join\``
    throw new AnnealError('cluster_exists', problem)
  }

  /** This node and the peers that are up, sorted by id. */
  get #met(): readonly Member[] {
    const { cluster, peers } = this.#parts
    return cluster.members.filter(({ id }) => peers.isRunning(id))
  }

  get #metHosts(): number {
    return hostCountOf(this.#met)
  }

  /**
   * The address of a seed that may belong to a cluster, if there is one. Once this node and its empty seeds are as many
   * hosts as expected, silent seeds are ignored if they are a minority. If they were half of the seeds, they could found a
   * second cluster on the other side of a network partition.
   *
   * Empty nodes that are no seeds do not count. Otherwise: n1 and n2 lose their disks while n3 is down, the operator starts n4, and
   * the three found a cluster that answers "not found" for the keys on n3.
   */
  get #doubtfulSeed(): string | undefined {
    const { selfId, config, cluster, peers } = this.#parts
    const { seeds } = peers
    const { expectedNodes } = config.cluster
    const empty = [
      selfId,
      ...seeds.filter((seed) => seed.kind === 'empty').map((seed) => seed.nodeId)
    ]
    const emptyHosts = new Set(empty.map((id) => cluster.member(id)?.host ?? id))
    const doubtful = seeds.filter(({ kind }) => kind !== 'empty')
    const isComplete = expectedNodes > 0 && emptyHosts.size >= expectedNodes
    const mayPassOver = isComplete && doubtful.length < emptyHosts.size
    return doubtful.find(({ kind }) => kind === 'unclear' || !mayPassOver)?.address
  }

  /** Why this node cannot rule out that a cluster exists, or null. */
  get #obstacle(): string | null {
    const { selfId, config, cluster, peers } = this.#parts
    // Each node must agree to the founding, so no host takes part with only some of its processes.
    const missing = missingSiblings({ selfId, config, cluster, peers })
    if (missing > 0) {
      return `node ${selfId} is waiting for ${missing} more of the processes of its host`
    }
    const seed = this.#doubtfulSeed
    if (seed !== undefined) {
      const refusal = peers.refusals.find(({ address }) => address === seed)
      if (refusal !== undefined) {
        return `node ${selfId} and its seed ${seed} refuse each other: ${refusal.detail}`
      }
      return `the seed ${seed} of node ${selfId} has not answered, and may belong to a cluster: ${adviceIfDown}; or remove it from the seeds`
    }
    const silent = [...this.#agreedWith].find((id) => !peers.isUp(id))
    if (silent !== undefined) {
      return `node ${silent} began to bootstrap a cluster and is down: bring it back, or restart node ${selfId} if it will never return`
    }
    if (cluster.self?.peer !== (config.node.advertisePeer ?? config.node.peer)) {
      return `there are two nodes with the id ${selfId}: check the seeds, and restart this node`
    }
    // A seed is up before its member record has arrived. A founding in between would leave it out.
    const unrecorded = peers.seeds
      .filter((seed) => seed.kind === 'empty')
      .map((seed) => seed.nodeId)
      .filter((id) => cluster.member(id) === undefined)
    const [connecting] = [...peers.awaited, ...unrecorded]
    return connecting === undefined ? null : `node ${selfId} is still connecting to ${connecting}`
  }
}

/** Lists the nodes as an `init` request names them. Two nodes agree only if their lists are equal. */
function describe(nodes: readonly Member[]): string[] {
  return nodes.map(({ id, peer }) => `${id} at ${peer}`)
}

function notYet(problem: string): AnnealError {
  return notReady(`cannot bootstrap a cluster: ${problem}`)
}
