import { majority } from '../../../ring/quorum.ts'
import type { QuorumSpec } from '../../../ring/replication.ts'
import { partitionOf } from '../../../ring/ring-position.ts'
import type { KeyView } from '../../../server/data/data-request.ts'
import type { Node } from '../../../server/node/node.ts'
import { hasTrueTime, timeToleranceMs } from '../faults/wrong-clocks.ts'
import { hintsExpire, type LifeParameters } from '../life-parameters.ts'
import type { Conditions } from '../workload/conditions.ts'
import type { ReplicaPlacement } from '../workload/replica-placement.ts'
import { idOf, idsOf } from '../workload/written-values.ts'
import type { SimCluster } from '../world/sim-cluster.ts'
import type { SimNode } from '../world/sim-node.ts'
import { wallClockStartMs } from '../world/virtual-time.ts'
import type { CollectedTombstones } from './collected-tombstones.ts'
import { keepsHintsOf, keyNamed } from './disk-inspection.ts'
import type { KeyHistory, WriteId } from './key-history.ts'
import type { LayoutHistory, RequestLayouts } from './layout-history.ts'

/** The longest transit time of a request between nodes. */
const transitMsMax = 2000
/** After an outage, a keepalive and a dial may have to time out, and the next dial follows after a backoff. */
const reconnectMs = 20_000

/** The state at the start of a request. */
export interface Asked {
  readonly invokedMs: number
  readonly clockMs: number
  /** How many replicas had to answer. */
  readonly r: QuorumSpec
  readonly isAnyAlone: () => boolean
  /** Whether the node reached all holders of the key's hints throughout. */
  readonly reachesHints: () => boolean
  readonly layouts: () => RequestLayouts
}

/** What the checks of single requests need to know of a life. */
export interface CheckOptions {
  readonly cluster: SimCluster
  readonly parameters: LifeParameters
  readonly violation: (invariant: string, detail: string, history?: KeyHistory) => void
  /** The number of nodes that have lost acknowledged data. */
  readonly copiesLost: () => number
  /** Whether a node has died for good. */
  readonly hasDied: () => boolean
  readonly layouts: LayoutHistory
  readonly collected: CollectedTombstones
}

/** Checks each answer that shows a key against the key's history. */
export class ReadCheck {
  readonly #options: CheckOptions
  readonly #conditions: Conditions

  /** `conditions` receives the ETag of each answer. */
  constructor(options: CheckOptions, conditions: Conditions) {
    this.#options = options
    this.#conditions = conditions
  }

  /** Records the state at the start of a request. */
  ask(node: Node, { name }: KeyHistory, r: QuorumSpec): Asked {
    const isAnyAlone = this.#watchAlone(node, name)
    const reachesHints = this.#watchHints(node, name)
    const layouts = this.#options.layouts.watch(node)
    return {
      invokedMs: this.#nowMs,
      clockMs: node.clock.now(),
      r,
      isAnyAlone,
      reachesHints,
      layouts
    }
  }

  checkQuorum(
    { id }: Pick<Node, 'id'>,
    history: KeyHistory,
    what: string,
    quorum: QuorumSpec,
    answered: number,
    layouts: RequestLayouts
  ): void {
    if (answered < layouts.needed(quorum, regionOf(this.#options.cluster, id)))
      this.#options.violation('quorum', `${what} was answered by ${answered} replicas`, history)
  }

  /** Checks a response against the key's history and returns its writes. */
  judge(
    node: Node,
    history: KeyHistory,
    view: KeyView,
    asked: Asked,
    what: string,
    seen: Iterable<WriteId> = []
  ): readonly WriteId[] {
    const { violation, copiesLost, hasDied } = this.#options
    const shown = idsOf(view)
    history.note(
      this.#nowMs,
      `${node.id}: ${what} shows ${shown.join(', ') || view.state} (${view.answered} of ${view.asked})`
    )
    const { invokedMs } = asked
    const region = regionOf(this.#options.cluster, node.id)
    const { places, era, isSettled, isMajority } = asked.layouts()
    const heard = places.heard(asked.r, region, view)
    const unheard = places.unheard(heard).map((count) => count + copiesLost())
    const replicas = view.answered - view.hinted
    const copies = asked.reachesHints() ? copiesMax(this.#options.parameters, places) : 0
    const layout = {
      era,
      isSettled,
      regions: places.majorities(heard),
      total: places.total,
      hasDied: hasDied(),
      isMajority: view.asked > 0 && view.hinted === 0 && isMajority(asked.r, region)
    }
    const observed = {
      node: node.id,
      invokedMs,
      shown,
      replicas,
      unheard,
      copiesMax: copies,
      layout
    }
    const wrong = [
      ...history.judge(observed, places.total + copiesLost()),
      ...history.judgeNewness(shown, seen, Math.max(copiesLost(), Number(hasDied())))
    ]
    for (const detail of wrong) violation('read', `${node.id}: ${what} ${detail}`, history)
    if (!this.#conditions.note(history, view.etag, shown))
      violation(
        'etag',
        `${node.id}: ${view.etag} earlier identified writes other than ${shown}`,
        history
      )
    this.#checkResurrection(node, history, view, asked)
    this.#checkExpired(node, history, view, asked)
    this.#checkLate(node, history, view)
    return shown
  }

  #checkResurrection(
    node: Node,
    history: KeyHistory,
    view: KeyView,
    { invokedMs, isAnyAlone }: Asked
  ): void {
    const { collected, violation, copiesLost, parameters } = this.#options
    // A single replica cannot detect a rolled-back row before the scrub, or an old disk while it is isolated.
    const hasOldDisk = copiesLost() > 0 && parameters.lossyFault !== 'lostDisk'
    const mayBeIsolated = hasOldDisk && hasOutages(parameters) && isAnyAlone()
    if (view.answered <= 1 && (this.#wasRolledBack(history.name) || mayBeIsolated)) return
    for (const { value } of collected.resurrected(history.name, view.siblings, invokedMs)) {
      const id = value === null ? 'a value' : idOf(value)
      violation('resurrection', `${node.id} shows ${id}, whose tombstone was collected`, history)
    }
  }

  /** Checks that a node returns no value that has expired by its own time. `KeyHistory` judges by the true time. */
  #checkExpired(
    { id }: Node,
    history: KeyHistory,
    { siblings }: KeyView,
    { clockMs }: Asked
  ): void {
    if (!hasTrueTime(this.#options.parameters)) return
    for (const { expiresAtMs } of siblings) {
      if (expiresAtMs === 0 || expiresAtMs > clockMs) continue
      const detail = `${id} shows a value that expired ${clockMs - expiresAtMs} ms before the request`
      this.#options.violation('expiry', detail, history)
    }
  }

  /** Checks that no abandoned write is applied later, when it could supersede the client's next write. */
  #checkLate({ id: node }: Node, history: KeyHistory, { siblings }: KeyView): void {
    for (const { value, timeMs } of siblings) {
      const id = idOf(value ?? new Uint8Array())
      const givenUpMs = history.givenUpMs(id)
      if (givenUpMs === null) continue
      const lateMs = timeMs - wallClockStartMs - givenUpMs
      if (lateMs <= timeToleranceMs(this.#options.parameters) + transitMsMax) continue
      const detail = `${node} shows ${id}, which was applied ${lateMs} ms after its client gave up`
      this.#options.violation('late', detail, history)
    }
  }

  #wasRolledBack(name: string): boolean {
    const { row } = keyNamed(name, this.#options.parameters.mode)
    return this.#options.cluster.nodes.some(({ disk }) => disk.wasRolledBack(row))
  }

  /** Returns a probe for whether a replica may have been isolated: it had reached no other replica since its start. */
  #watchAlone({ cluster: { ring } }: Node, name: string): () => boolean {
    const { ringPosition } = keyNamed(name, this.#options.parameters.mode)
    const ids = ring.replicas(partitionOf(ringPosition, ring.partitions))
    const replicas = this.#options.cluster.nodes.filter(({ id }) => ids.includes(id))
    const isAnyAlone = () => replicas.some(({ node }) => node !== null && isAlone(node, ids))
    const wereDown = replicas.filter(({ node }) => node === null)
    const wasAnyAlone = isAnyAlone()
    return () => wasAnyAlone || isAnyAlone() || wereDown.some(({ node }) => node !== null)
  }

  #watchHints(node: Node, name: string): () => boolean {
    const key = keyNamed(name, this.#options.parameters.mode)
    const { ring } = node.cluster
    const replicas = ring.replicas(partitionOf(key.ringPosition, ring.partitions))
    const { nodes } = this.#options.cluster
    return watchUp(
      this.#options,
      node,
      nodes.filter(({ disk }) => keepsHintsOf(disk, replicas, key))
    )
  }

  get #nowMs(): number {
    return this.#options.cluster.time.nowMs
  }
}

export function regionOf({ nodes }: SimCluster, id: string): string | null {
  return nodes.find((node) => node.id === id)?.region ?? null
}

/** Expiring hints count only up to a majority, at which they are deleted. */
export function copiesMax(parameters: LifeParameters, { total }: ReplicaPlacement): number {
  return hintsExpire(parameters) ? majority(total) : total
}

/**
 * Returns a probe for whether a node had to reach these peers since this call. Only an injected fault excuses it, and not
 * even that if the node itself has counted the peer as up throughout.
 */
export function watchUp(
  { cluster, parameters, layouts }: CheckOptions,
  { id: own, peers, clock }: Node,
  nodes: readonly SimNode[]
): () => boolean {
  const others = nodes.filter(({ id }) => id !== own)
  const startedMs = clock.monotonic()
  const calmFromMs = cluster.time.nowMs - reconnectMs
  const wereUp = others.filter(({ id }) => peers.isUp(id))
  const isRunning = (id: string) => cluster.nodes.some((one) => one.id === id && one.state === 'up')
  const isUndisturbed = ({ id }: SimNode) =>
    parameters.meetingsPerMinute === 0 &&
    !layouts.hasChanged &&
    [own, id].every(isRunning) &&
    cluster.network.isCalmSince(own, id, calmFromMs)
  const hasCountedAsUp = (one: SimNode) =>
    wereUp.includes(one) && peers.upForMs(one.id) >= clock.monotonic() - startedMs
  return () => others.every((one) => hasCountedAsUp(one) || isUndisturbed(one))
}

/** Whether the life injects any fault that can keep the victim from its peers. */
function hasOutages(life: LifeParameters): boolean {
  const { lossy: _lossy, clockJump: _clockJump, ...outages } = life.faults
  const { loseProbability, pausesPerMinute, meetingsPerMinute, changesPerMinute } = life
  const rates = [loseProbability, pausesPerMinute, meetingsPerMinute, changesPerMinute]
  return (
    life.replicas.length > 1 ||
    life.replicas[0] === 1 ||
    [...Object.values(outages), ...rates].some((rate) => rate > 0)
  )
}

function isAlone({ id, replica, peers }: Node, replicas: readonly string[]): boolean {
  const isMet = (other: string) =>
    replica.startupGate.hasHeard(other) || peers.isUp(other) || peers.awaited.includes(other)
  return !replicas.some((other) => other !== id && isMet(other))
}
